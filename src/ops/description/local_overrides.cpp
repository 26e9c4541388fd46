#include "ops/description/local_overrides.h"

#include <fmt/format.h>

#include "conf/pooler_cluster_settings.h"
#include "ops/config_survey.h"
#include "wire/pooler_section.h"

namespace pgdba::ops {

void compare_member_settings(ClusterAction& action, const Description& description, const StoredSettings& settings,
                             DescriptionComparison& out) {
  constexpr std::string_view kPrefix = "parameters.";
  MemberSurvey surveyed;
  for (MemberSurvey& member : survey_members(action)) {
    const std::string& host = member.connection.member;
    if (member.settings.empty()) {
      out.unchecked.push_back(fmt::format("ALTER SYSTEM on {}: {}", host, member.problem));
      continue;
    }
    for (const auto& [name, setting] : member.settings) {
      const wire::JsonValue wanted = settings.wanted(description, {"parameters", name});
      const bool equal = same_setting_value(setting.value, wanted);
      if (equal && setting.is_rejected)
        out.overrides.push_back(
            {std::string(kPrefix) + name, {}, without_secrets(name, wanted), "PostgreSQL rejects the value", host});
      if (equal || setting.source != "alter_system") continue;
      out.overrides.push_back({std::string(kPrefix) + name, without_secrets(name, setting.value),
                               without_secrets(name, wanted), "ALTER SYSTEM", host});
    }
    surveyed = std::move(member);
  }
  for (Difference& change : out.changes) {
    if (change.path.starts_with(kPrefix) && surveyed.setting(change.path.substr(kPrefix.size())).needs_restart)
      change.note += change.note.empty() ? "needs a restart" : "; needs a restart";
  }
}

void compare_pooler_settings(ClusterAction& action, const ConfigStatus& support, const Description& description,
                             DescriptionComparison& out) {
  const wire::JsonValue& reports = support.status["pooler_settings"];
  if (const std::string absent = support.absent_poolers(*action.deployment); !absent.empty())
    out.unchecked.push_back("all local pooler files: " + absent);
  for (const auto& [pooler, json] : reports.entries()) {
    if (json.is_null()) out.unchecked.push_back(fmt::format("pooler {}: it runs an older version of pgdba", pooler));
    const wire::PoolerSettingsReport report = wire::parse_pooler_settings_report(json);
    for (const auto& [name, value] : report.local) {
      const auto given = description.settings.find({"pooler", name});
      const wire::JsonValue wanted = given != description.settings.end() ? given->second.value : wire::JsonValue();
      if (wanted.is_null() || conf::cluster_pooler_value(name, wire::plain_setting_value(wanted)).value_or("") != value)
        out.overrides.push_back({"pooler." + name, value, wanted, "local file or SET", pooler});
    }
    for (const std::string& name : report.ignored)
      out.overrides.push_back({"pooler." + name, {}, {}, "the pooler does not accept the stored value", pooler});
    for (const std::string& entry : report.entries)
      out.kept.push_back({"pooler." + entry, true, true, "local file", pooler});
  }
}

}  // namespace pgdba::ops
