// Applies the `postgresql` keys of the dynamic configuration to the agent's settings.
#include <fmt/format.h>

#include <algorithm>

#include "agent/agent.h"
#include "net/log.h"
#include "pg/server/program_names.h"
#include "wire/json_value.h"

namespace pgdba::agent {

namespace {

// Resets the keys that are read only when the agent starts, and returns the names of those that differed.
std::vector<std::string> restore_start_settings(conf::PostgresqlSettings& settings,
                                                const conf::PostgresqlSettings& at_start) {
  std::vector<std::string> names;
  const auto restore = [&](const char* name, auto& value, const auto& original) {
    if (std::exchange(value, original) != original) names.emplace_back(name);
  };
  restore("bin_dir", settings.bin_dir, at_start.bin_dir);
  restore("bin_name", settings.bin_name, at_start.bin_name);
  restore("database", settings.database, at_start.database);
  using Settings = conf::PostgresqlSettings;
  for (const auto login : {&Settings::superuser, &Settings::replication, &Settings::rewind}) {
    restore("krbsrvname or a connection option", (settings.*login).options, (at_start.*login).options);
  }
  names.erase(std::unique(names.begin(), names.end()), names.end());
  return names;
}

}  // namespace

conf::MergedSettings with_dynamic_settings(const conf::AgentSettings& settings, const std::string& json) {
  const wire::JsonValue config = wire::parse_json_value(json).value_or(wire::JsonValue());
  return conf::merge_dynamic_postgresql(settings, wire::format_yaml_value(config["postgresql"]));
}

bool Agent::merge_dynamic_settings() {
  merged_.json = dynamic_.json();
  conf::MergedSettings merged = with_dynamic_settings(settings_, merged_.json);
  settings_.postgresql = merged.settings.postgresql;
  settings_.dynamic_tree = merged.settings.dynamic_tree;
  std::vector<std::string> problems;
  for (const std::string& error : merged.errors)
    problems.push_back(fmt::format(
        "ignoring a value of the dynamic configuration: {}; correct it with `pgdba cluster config set`", error));
  if (core_) {
    for (const std::string& name : restore_start_settings(settings_.postgresql, merged_.at_start))
      problems.push_back(fmt::format("postgresql.{} changed: this requires a restart of the agent", name));
  }
  for (const std::string& problem : problems) {
    if (std::ranges::count(merged_.problems, problem) == 0) log::warning("config", "{}", problem);
  }
  merged_.problems = std::move(problems);
  return merged.changed;
}

void Agent::apply_start_settings() {
  conf::PostgresqlSettings from_file = settings_.postgresql;
  if (restore_start_settings(from_file, merged_.at_start).empty()) return;
  pg::set_program_names(settings_.postgresql.bin_name);
  if (auto applied = local_.server().set_start_options(pg_settings(settings_)); !applied) {
    log::error("config", "ignoring bin_dir, bin_name, database and krbsrvname of the dynamic configuration: {}",
               applied.error().text);
    pg::set_program_names(from_file.bin_name);
    settings_.postgresql = std::move(from_file);
  }
  merged_.at_start = settings_.postgresql;
  distribute_settings();
}

}  // namespace pgdba::agent
