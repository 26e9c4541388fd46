#include "ops/description/stored_settings.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <ranges>
#include <span>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "base/units.h"
#include "conf/effective.h"
#include "conf/patroni_keys.h"
#include "doctor/redact.h"
#include "ops/config_pooler.h"
#include "wire/access_settings.h"
#include "wire/archive_settings.h"
#include "wire/config_json.h"
#include "wire/pooler_section.h"
#include "wire/site_json.h"
#include "wire/strict_default.h"
#include "wire/tuning_record.h"

namespace pgdba::ops {

namespace {

using wire::JsonValue;

// The last one that is stored is in force.
constexpr auto kSlotKeys = std::to_array<std::string_view>({"slots", "permanent_slots", "permanent_replication_slots"});

constexpr auto kOwnedPaths =
    std::to_array<std::string_view>({"pause", "standby_cluster", wire::kSiteKey, wire::kBackupKey, wire::kTuningKey,
                                     "pgdba_strict.applied", "pgdba_access.pg_hba", "pgdba_access.pg_ident"});

// Prefixes of paths in the file. A default could lose commits, slots, archived WAL or a restriction of access.
constexpr auto kKeptPrefixes = std::to_array<std::string_view>({"access.",
                                                                "slots.",
                                                                "cluster.synchronous_",
                                                                "cluster.sole_standby_timeout",
                                                                "cluster.pgdba_strict",
                                                                "cluster.ignore_slots",
                                                                "cluster.member_slots_ttl",
                                                                "cluster.postgresql.use_slots",
                                                                "cluster.postgresql.pg_hba",
                                                                "cluster.postgresql.pg_ident",
                                                                "parameters.synchronous_",
                                                                "parameters.synchronized_standby_slots",
                                                                "parameters.ssl",
                                                                "parameters.wal_level",
                                                                "parameters.wal_keep_size",
                                                                "parameters.max_slot_wal_keep_size",
                                                                "parameters.max_replication_slots",
                                                                "parameters.archive_mode",
                                                                "parameters.archive_command",
                                                                "parameters.archive_library",
                                                                "parameters.restore_command"});

std::string compact_json(const JsonValue& value) {
  return wire::format_json_value(value, JsonStyle::compact);
}

KeyPath joined_path(KeyPath head, const KeyPath& path, size_t skipped) {
  head.append_range(path | std::views::drop(skipped));
  return head;
}

void set_at_path(JsonValue& tree, std::span<const std::string> path, const JsonValue& value) {
  JsonValue child = value;
  if (path.size() > 1) {
    child = tree[path.front()];
    set_at_path(child, path.subspan(1), value);
  }
  tree.set(path.front(), std::move(child));
}

JsonValue normalized_slot(const JsonValue& slot) {
  JsonValue out;
  out.set("type", lower(slot.text("type", slot["database"].is_null() ? "physical" : "logical")));
  for (const char* name : {"database", "plugin", "failover", "cluster_type"}) {
    if (!slot[name].is_null()) out.set(name, slot[name]);
  }
  return out;
}

// A patch merges maps, so it must name the fields that the new value lacks.
JsonValue replacement_of(const JsonValue& current, JsonValue wanted) {
  for (const auto& [name, value] : current.entries()) {
    if (wanted.as_object() != nullptr && wanted[name].is_null()) wanted.set(name, nullptr);
  }
  return wanted;
}

// Includes the parameters that the agents would replace, because the cluster would then never match the file.
std::vector<std::string> unusable_values(const std::string& config) {
  std::vector<std::string> out = wire::check_dynamic_config(config);
  if (const auto reading = wire::parse_dynamic_config(config))
    out.append_range(conf::effective_parameters({}, reading->config, kNewestMajor * 10000).warnings);
  return out;
}

JsonValue value_in(const auto& entries, const KeyPath& path) {
  const auto found = entries.find(path);
  return found == entries.end() ? JsonValue() : found->second.value;
}

}  // namespace

bool same_setting_value(const JsonValue& a, const JsonValue& b) {
  if (a.is_null() || b.is_null()) return a.is_null() == b.is_null();
  const std::string first = wire::plain_setting_value(a), second = wire::plain_setting_value(b);
  return first == second || (parse_bool(first) && parse_bool(first) == parse_bool(second));
}

JsonValue without_secrets(const std::string& name, const JsonValue& value) {
  return doctor::Redactor().json(JsonValue().set(name, value)).entries().front().second;
}

StoredSettings::StoredSettings(const Inputs& inputs) : config_(inputs.config) {
  for (const std::string_view key : kSlotKeys) {
    if (!config_[key].is_null()) slots_key_ = key;
  }
  const auto plan = wire::parse_backup_plan(config_[wire::kBackupKey]);
  const bool archives = plan && plan->enabled;
  // `backup disable` leaves a command that archives nothing.
  archiving_is_owned_ = archives || inputs.enables_backups ||
                        (plan && config_["postgresql"]["parameters"].text("archive_command") == "true");

  // The value that the default of strict mode has set is not the operator's.
  collect(wire::parse_json_value(wire::suspend_strict_default(compact_json(config_))).value_or(config_), {}, current_);
  if (config_["postgresql"]["pg_hba"] == JsonValue::list() ||
      (inputs.generated && !config_[wire::kAccessKey].boolean("pg_hba")))
    current_.erase({"access", "pg_hba"});

  collect(inputs.initial_config, {}, defaults_);
  collect(config_[wire::kTuningKey], {"postgresql", "parameters"}, defaults_);
  if (archives) collect(kArchiveTimeout, {"postgresql", "parameters", "archive_timeout"}, defaults_);
}

void StoredSettings::collect(const JsonValue& value, const KeyPath& stored, Entries& out) const {
  const bool in_slots = !stored.empty() && std::ranges::contains(kSlotKeys, stored.front());
  const bool is_slot = in_slots && stored.size() == 2;
  if (in_slots && stored.front() != slots_key_) return;
  if (value.as_object() != nullptr && !is_slot) {
    for (const auto& [name, inner] : value.entries()) collect(inner, joined_path(stored, {name}, 0), out);
    return;
  }
  if (value.is_null() && !is_slot) return;
  if (const auto path = file_path(stored)) out[*path] = {stored, is_slot ? normalized_slot(value) : value};
}

std::optional<KeyPath> StoredSettings::file_path(const KeyPath& stored) const {
  const std::string dotted = join(stored, ".") + ".";
  if (std::ranges::any_of(kOwnedPaths, [&](auto owned) { return dotted.starts_with(std::string(owned) + "."); }))
    return std::nullopt;
  if (stored.size() < 2) return joined_path({"cluster"}, stored, 0);
  if (std::ranges::contains(kSlotKeys, stored[0]))
    return stored[1] == wire::kSiteSlot ? std::nullopt : std::optional(joined_path({"slots"}, stored, 1));
  if (stored[0] == wire::kPoolerKey) return stored;
  if (stored[0] == wire::kAccessKey || dotted == "postgresql.pg_hba." || dotted == "postgresql.pg_ident.")
    return joined_path({"access"}, stored, 1);
  if (stored.size() < 3 || !dotted.starts_with("postgresql.parameters.")) return joined_path({"cluster"}, stored, 0);
  const std::string name = lower(stored[2]);
  if (archiving_is_owned_ && (name == "restore_command" || std::ranges::contains(wire::kArchiveSettings, name)))
    return std::nullopt;
  return joined_path({"parameters", name}, stored, 3);
}

KeyPath StoredSettings::stored_path(const KeyPath& path) const {
  if (const auto found = current_.find(path); found != current_.end()) return found->second.stored;
  if (path[0] == "parameters") return joined_path({"postgresql"}, path, 0);
  if (path[0] == "slots") return joined_path({slots_key_}, path, 1);
  if (path[0] == "access")
    return joined_path({path[1].starts_with("pg_") ? "postgresql" : std::string(wire::kAccessKey)}, path, 1);
  return joined_path({}, path, path[0] == "cluster" ? 1 : 0);
}

std::set<KeyPath> StoredSettings::known_paths() const {
  auto paths = current_ | std::views::keys | std::ranges::to<std::set>();
  paths.insert_range(defaults_ | std::views::keys);
  return paths;
}

// An exported file lacks the values with secrets.
bool StoredSettings::stays_if_omitted(const KeyPath& path) const {
  const std::string dotted = join(path, ".");
  const JsonValue value = value_in(current_, path);
  return std::ranges::any_of(kKeptPrefixes, [&](std::string_view prefix) { return dotted.starts_with(prefix); }) ||
         without_secrets(path.back(), value) != value;
}

JsonValue StoredSettings::describe(std::vector<std::string>& omissions) const {
  JsonValue out;
  for (const char* section : {"cluster", "parameters", "access", "slots", "pooler"})
    out.set(section, JsonValue::object());
  for (const KeyPath& path : known_paths()) {
    const JsonValue value = value_in(current_, path);
    // A default parameter is omitted even if it is kept, because it depends on the kind and the size of the cluster.
    const bool always = path[0] != "parameters" && stays_if_omitted(path);
    if (without_secrets(path.back(), value) != value) {
      omissions.push_back(join(path, ".") + ", which may contain a secret");
    } else if (always || !same_setting_value(value, value_in(defaults_, path))) {
      set_at_path(out, path, value);
    }
  }
  return out;
}

JsonValue StoredSettings::wanted(const Description& description, const KeyPath& path) const {
  if (const auto given = description.settings.find(path); given != description.settings.end())
    return path[0] == "slots" ? normalized_slot(given->second.value) : given->second.value;
  const bool resets = description.sections.contains(path[0]) && !stays_if_omitted(path);
  return value_in(resets ? defaults_ : current_, path);
}

std::string StoredSettings::key_problem(const KeyPath& path, const JsonValue& value) const {
  const std::string stored = join(stored_path(path), ".");
  if (path[0] == "slots") return "";
  if (path[0] == "pooler" && !value.is_null()) return pooler_setting_problem(path[1], value);
  if (path[1] == wire::kStrictKey && (stored != "pgdba_strict.default" || !(value.is_null() || value.as_boolean())))
    return "expected pgdba_strict.default with true or false";
  if (value.is_null() && conf::is_dynamic_section(stored)) return "";
  if (path[0] == "access") {
    JsonValue config;
    set_at_path(config, stored_path(path), value);
    return wire::parse_access_settings(compact_json(config)).problem;
  }
  std::string problem = conf::dynamic_key_slip(stored);
  if (const size_t at = problem.find(", ignored"); at != std::string::npos) problem.erase(at, 9);
  return problem.empty() ? conf::dynamic_key_without_effect(stored, compact_json(value)) : problem;
}

// Each message of the check begins with the stored path.
std::vector<std::string> StoredSettings::value_problems(const Description& description, const JsonValue& patch) const {
  const std::string before = compact_json(config_);
  const auto after = wire::patch_config(before, compact_json(patch));
  if (!after) return {after.error().text};
  const std::vector<std::string> known = unusable_values(before);
  std::vector<std::string> out = unusable_values(after->json);
  std::erase_if(out, [&](const std::string& problem) { return std::ranges::contains(known, problem); });
  for (std::string& problem : out) {
    const auto cause = std::ranges::find_if(description.settings, [&](const auto& setting) {
      return problem.starts_with(join(stored_path(setting.first), ".") + ":");
    });
    if (cause != description.settings.end()) problem.insert(0, cause->second.where);
  }
  return out;
}

Outcome<StoredSettings::Plan> StoredSettings::compare(const Description& description,
                                                      DescriptionComparison& out) const {
  Plan plan;
  std::vector<std::string> mistakes;
  std::set<KeyPath> paths = known_paths();
  for (const auto& [path, setting] : description.settings) {
    const std::string place = setting.where + join(path, ".");
    const auto proper = file_path(stored_path(path));
    if (!proper) {
      plan.warnings.push_back(place + " is ignored, because another command controls it");
    } else if (*proper != path) {
      mistakes.push_back(fmt::format("{}: write it as {} in the section {}", place,
                                     join(joined_path({}, *proper, 1), "."), proper->front()));
    } else if (current_.contains(path) && same_setting_value(setting.value, value_in(current_, path))) {
      continue;  // even if it has no effect, so that every exported file is valid for its cluster
    } else if (const std::string problem = key_problem(path, setting.value); !problem.empty()) {
      mistakes.push_back(fmt::format("{}: {}", place, problem));
    } else {
      paths.insert(path);
    }
  }
  for (const KeyPath& path : paths) {
    const JsonValue current = value_in(current_, path), value = wanted(description, path);
    const bool omitted = !description.settings.contains(path);
    Difference difference{join(path, "."), without_secrets(path.back(), current), without_secrets(path.back(), value)};
    if (!same_setting_value(current, value)) {
      set_at_path(plan.patch, stored_path(path), replacement_of(current, value));
      if (omitted) difference.note = "the default";
      if (difference.path == "access.pg_hba" && value.is_null()) difference.note = "every role can then log in";
      out.changes.push_back(std::move(difference));
    } else if (omitted && stays_if_omitted(path) && !same_setting_value(current, value_in(defaults_, path))) {
      out.kept.push_back(std::move(difference));
    }
  }
  if (mistakes.empty() && !plan.patch.is_null()) mistakes = value_problems(description, plan.patch);
  if (!mistakes.empty()) return invalid_description(mistakes);
  return plan;
}

}  // namespace pgdba::ops
