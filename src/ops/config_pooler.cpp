#include "ops/config_pooler.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "conf/pooler_cluster_settings.h"
#include "ops/config_status.h"
#include "wire/pooler_section.h"

namespace pgdba::ops {

std::string pooler_setting_problem(const std::string& name, const wire::JsonValue& value) {
  const auto read = conf::cluster_pooler_value(name, wire::plain_setting_value(value));
  if (!read) return read.error().text;
  return value.as_list() != nullptr || value.as_object() != nullptr ? "expected a single value" : "";
}

Outcome<void> check_pooler_patch(ClusterAction& action, const wire::JsonValue& section) {
  std::vector<std::string> problems;
  if (!section.is_null() && section.as_object() == nullptr) problems.emplace_back("pooler: expected a map of settings");
  bool sets_value = false;
  for (const auto& [name, value] : section.entries()) {
    if (value.is_null()) continue;
    sets_value = true;
    if (const std::string problem = pooler_setting_problem(name, value); !problem.empty())
      problems.push_back(fmt::format("pooler.{}: {}", name, problem));
  }
  if (!problems.empty())
    return give_up(Exit::refused, "the configuration was not changed: " + join(problems, "; "),
                   "correct the setting; see docs/pooler-settings.md");
  if (!sets_value) return {};
  auto support = query_config_status(action, action.before);
  if (!support) return std::unexpected(support.error());
  for (const auto& [name, report] : support->status["pooler_settings"].entries()) {
    if (report.is_null()) support->outdated.push_back("pooler " + name);
  }
  if (support->outdated.empty()) return {};
  return give_up(Exit::refused,
                 "the configuration was not changed: cluster-wide pooler settings need a newer pgdba on " +
                     join(support->outdated, ", "),
                 "install the update, then: pgdba cluster restart --pending");
}

Outcome<void> await_pooler_settings(ClusterAction& action, const wire::JsonValue& section) {
  Outcome<ConfigStatus> support;
  const auto received = [&](const Sight& cluster) {
    support = query_config_status(action, cluster);
    if (!support || cluster.answers == 0) return false;
    return support->status.is_null() || (!support->status["poolers"].is_null() && support->poolers_behind().empty());
  };
  const auto failure = [&](const std::string& text) {
    return give_up(Exit::failed, "the configuration is stored, but " + text, "pgdba doctor" + action.target.flag());
  };
  if (!action.wait_until(received, action.context.loop.after(30s))) {
    const auto behind = support ? support->poolers_behind() : std::vector<std::string>();
    return failure(behind.empty() ? "the poolers could not be checked"
                                  : join(behind, ", ") + " did not apply it in time");
  }
  std::vector<std::string> confirmed;
  for (const auto& [pooler, json] : support->status["pooler_settings"].entries()) {
    const wire::PoolerSettingsReport report = wire::parse_pooler_settings_report(json);
    for (const auto& [name, value] : section.entries()) {
      if (std::ranges::contains(report.ignored, name))
        return failure(fmt::format("pooler {} does not accept pooler.{}", pooler, name));
      if (const auto local = report.local.find(name); local != report.local.end())
        action.progress().warn(
            fmt::format("pooler {} keeps {} = {}, which its local file or SET has set", pooler, name, local->second));
    }
    confirmed.push_back(pooler);
  }
  if (!confirmed.empty()) action.context.progress.phase("pooler settings confirmed by " + join(confirmed, ", "));
  if (const std::string absent = support->absent_poolers(*action.deployment); !absent.empty() || confirmed.empty())
    action.progress().warn((absent.empty() ? "no pooler has confirmed the settings" : absent) +
                           "; a pooler reads the settings when it starts");
  return {};
}

}  // namespace pgdba::ops
