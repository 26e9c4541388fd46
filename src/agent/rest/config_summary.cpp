#include "agent/rest/config_summary.h"

#include <vector>

#include "base/postgres_versions.h"
#include "conf/effective.h"
#include "conf/patroni_keys.h"
#include "wire/backup_plan.h"
#include "wire/config_json.h"

namespace pgdba::agent::rest {

std::string config_summary(std::string_view config_json) {
  constexpr const char* kWithheld = "withheld";
  const wire::JsonValue config = wire::parse_json_value(config_json).value_or(wire::JsonValue());
  wire::JsonValue out, parameters = wire::JsonValue::object();
  out.set("synchronous_mode", config["synchronous_mode"]);
  if (const auto plan = wire::parse_backup_plan(config[wire::kBackupKey])) {
    wire::BackupPlan schedule;
    schedule.repo = schedule.stanza = schedule.keys = kWithheld;
    schedule.enabled = plan->enabled;
    schedule.every = plan->every;
    out.set(wire::kBackupKey, wire::json_of(schedule));
  }
  const auto settings = wire::diff_config("{}", config_json).value_or(std::vector<wire::ConfigChange>());
  for (const wire::ConfigChange& setting : settings) {
    if (conf::stored_setting_problem(setting.path, setting.after, true).starts_with("unknown"))
      out.set(setting.path, kWithheld);
  }
  if (const auto reading = wire::parse_dynamic_config(config_json)) {
    for (const auto& [name, value] : reading->config.postgresql.parameters) {
      model::DynamicConfig alone;
      alone.postgresql.parameters[name] = value;
      if (!conf::effective_parameters({}, alone, kOldestMajor * 10000).warnings.empty()) parameters.set(name, value);
    }
  }
  return wire::format_json_value(out.set("postgresql", wire::JsonValue().set("parameters", parameters)));
}

}  // namespace pgdba::agent::rest
