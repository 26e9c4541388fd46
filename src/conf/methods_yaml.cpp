#include "conf/methods_yaml.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "conf/effective.h"
#include "model/postgres_settings.h"

namespace pgdba::conf {

namespace {

constexpr std::string_view kStandbyRecoverySettings[] = {"restore_command", "archive_cleanup_command",
                                                         "recovery_end_command", "recovery_min_apply_delay"};

std::map<std::string, std::string> recovery_settings(Section& parent) {
  std::map<std::string, std::string> out;
  if (!parent.section("recovery_conf").present()) return out;
  for (const auto& [key, value] : parent.get("recovery_conf")->map) {
    const std::string name = lower(key);
    if (!value.is_scalar()) {
      parent.error("recovery_conf", fmt::format("the value of {} must be a string, not {}", key, describe(value)));
    } else if (value.kind == YamlNode::Kind::boolean) {
      out[name] = model::boolean_setting_text(name, value.boolean);
    } else if (!value.is_null()) {
      out[name] = value.text;
    }
  }
  return out;
}

}  // namespace

void read_recovery_conf(Section& postgresql, PostgresqlSettings& out) {
  for (const auto& [name, value] : recovery_settings(postgresql)) {
    if (std::ranges::count(kStandbyRecoverySettings, name) != 0) {
      out.parameters[name] = value;
    } else if (name != "recovery_target_timeline" || value != "latest") {
      postgresql.warn("recovery_conf",
                      fmt::format("{} has no effect: {}", name,
                                  is_set_by_agent(name) ? "the agent sets it" : "it is not a recovery setting"));
    }
  }
}

}  // namespace pgdba::conf
