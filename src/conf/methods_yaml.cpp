#include "conf/methods_yaml.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "base/units.h"
#include "conf/effective.h"
#include "conf/patroni_keys.h"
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

// Scripts that were written for Patroni expect Python's spelling of the values.
std::string method_argument_text(const YamlNode& value) {
  if (value.is_null()) return "None";
  if (value.kind == YamlNode::Kind::boolean) return value.boolean ? "True" : "False";
  return value.is_scalar() ? value.text : to_json(value);
}

std::vector<std::string> method_arguments(const YamlNode& section, const std::vector<std::string_view>& reserved) {
  std::vector<std::string> out;
  for (const auto& [key, value] : section.map) {
    if (std::ranges::count(reserved, key) == 0) out.push_back(fmt::format("--{}={}", key, method_argument_text(value)));
  }
  return out;
}

bool method_flag(const YamlNode& section, std::string_view name) {
  const YamlNode* value = section.find(name);
  return value != nullptr && (value->boolean || value->integer != 0 || parse_bool(value->text).value_or(false));
}

ReplicaMethod parse_replica_method(const std::string& name, const YamlNode& section) {
  ReplicaMethod out;
  const YamlNode* command = section.find("command");
  out.command = command != nullptr ? command->text : name;
  out.no_params = method_flag(section, "no_params");
  out.keep_data = method_flag(section, "keep_data");
  out.no_leader = method_flag(section, "no_leader") || method_flag(section, "no_master");
  out.arguments = out.no_params
                      ? method_arguments(section, {"command", "no_params", "keep_data", "no_leader", "no_master"})
                      : method_arguments(section, {"command", "scope", "role", "datadir", "connstring"});
  return out;
}

std::vector<std::string> method_names(const YamlNode* list) {
  std::vector<std::string> out;
  if (list == nullptr) return out;
  for (const YamlNode& name : list->list) out.push_back(name.text);
  return out;
}

// A misspelled target must not result in a recovery to the end of the archive.
void check_bootstrap_recovery(Section& method, std::map<std::string, std::string>& settings) {
  for (const char* name : {"trigger_file", "promote_trigger_file", "pause_at_recovery_target"}) {
    if (settings.erase(name) != 0)
      method.warn("recovery_conf", fmt::format("{} has no effect; use recovery_target_action", name));
  }
  for (const auto& [name, value] : settings) {
    if (name == "standby_mode" || model::is_postgres_setting(name)) continue;
    const auto similar = model::nearest_postgres_setting(name);
    method.error("recovery_conf", fmt::format("PostgreSQL has no setting {}{}", name,
                                              similar ? fmt::format("; did you mean {}?", *similar) : ""));
  }
}

}  // namespace

void read_bootstrap_method(Section& top, Section& bootstrap, BootstrapSettings& out) {
  if (!bootstrap.present()) return;
  for (const auto& [name, value] : top.get("bootstrap")->map) {
    if (value.find("command") != nullptr) bootstrap.get(name);  // a file can define more methods than it selects
  }
  const std::string name = bootstrap.text_or("method", "");
  if (name.empty() || name == "initdb") return;
  out.method = name;
  Section section = bootstrap.section(name);
  CustomBootstrap& custom = out.custom.emplace();
  custom.command = section.text_or("command", "");
  if (trim(custom.command).empty()) {
    bootstrap.error("method",
                    fmt::format("bootstrap.{}.command is missing; set it, or omit method to use initdb", name));
    return;
  }
  custom.no_params = section.boolean("no_params").value_or(false);
  custom.keep_existing_recovery_conf = section.boolean("keep_existing_recovery_conf").value_or(false);
  custom.recovery_conf = recovery_settings(section);
  check_bootstrap_recovery(section, custom.recovery_conf);
  custom.arguments = method_arguments(*bootstrap.get(name), {"command", "no_params", "keep_existing_recovery_conf",
                                                             "recovery_conf", "scope", "datadir"});
}

void read_replica_methods(Section& top, Section& postgresql, PostgresqlSettings& out) {
  if (!postgresql.present()) return;
  std::vector<std::string>& names = out.create_replica_methods;
  for (const char* key : {"create_replica_methods", "create_replica_method"}) {
    const YamlNode* list = postgresql.get(key);
    if (list == nullptr || !names.empty()) continue;
    if (list->kind != YamlNode::Kind::list) postgresql.warn(key, "ignored: expected a list of method names");
    names = method_names(list);
    if (!names.empty() && std::ranges::count(names, "basebackup") == 0)
      postgresql.warn(key, "basebackup is tried when these fail, though it is not in the list");
  }
  if (std::ranges::count(names, "basebackup") == 0) names.emplace_back("basebackup");

  const YamlNode* standby = top.get("bootstrap");
  for (const char* key : {"dcs", "standby_cluster", "create_replica_methods"})
    standby = standby != nullptr ? standby->find(key) : nullptr;
  for (const auto& [name, value] : top.get("postgresql")->map) {
    const std::string path = "postgresql." + name;
    const bool reserved = std::ranges::count(patroni_keys(), std::string_view(path), &PatroniKey::path) != 0;
    if (reserved) continue;
    if (value.kind == YamlNode::Kind::map) out.replica_methods[name] = parse_replica_method(name, value);
    if (std::ranges::count(names, name) + std::ranges::count(method_names(standby), name) != 0) {
      postgresql.get(name);
    } else if (value.find("command") != nullptr) {
      postgresql.known_but_idle(name);
    }
  }
}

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
