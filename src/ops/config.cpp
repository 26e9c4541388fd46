// `pgdba cluster config set`: the dynamic configuration that all members read from etcd.
#include <fmt/format.h>

#include <algorithm>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "base/units.h"
#include "conf/effective.h"
#include "conf/patroni_keys.h"
#include "conf/patroni_yaml.h"
#include "model/postgres_settings.h"
#include "ops/action.h"
#include "ops/config_access.h"
#include "ops/config_check.h"
#include "ops/config_pooler.h"
#include "ops/config_slots.h"
#include "ops/standby_cluster.h"
#include "ops/yaml_source.h"
#include "wire/archive_settings.h"
#include "wire/config_json.h"
#include "wire/pooler_section.h"
#include "wire/strict_default.h"
#include "wire/tuning_record.h"

namespace pgdba::ops {

namespace {

constexpr int kNewestPostgres = kNewestMajor * 10000;

Outcome<std::string> read_document(const std::string& file) {
  const auto source = read_yaml_source(file);
  if (!source) return std::unexpected(source.error());
  auto json = conf::yaml_to_json(*source);  // JSON is YAML
  if (!json) return give_up(Exit::usage, json.error().text);
  return *json;
}

// All that was asked for as one patch.
Outcome<std::string> build_patch(const ConfigOptions& options) {
  std::string patch = "{}";
  auto merge = [&](const std::string& more) -> Outcome<void> {
    // A removal must stay in the patch, so they are merged as trees and not as patches.
    auto base = wire::parse_json_value(patch), add = wire::parse_json_value(more);
    if (!base || !add || !add->as_object()) return give_up(Exit::usage, "the document is not a map of settings");
    auto merged = [](auto&& self, wire::JsonValue into, const wire::JsonValue& from) -> wire::JsonValue {
      if (!into.as_object() || !from.as_object()) return from;
      for (const auto& [name, value] : *from.as_object()) into.set(name, self(self, into[name], value));
      return into;
    };
    patch = wire::format_json_value(merged(merged, *base, *add), JsonStyle::compact);
    return {};
  };
  if (!options.file.empty()) {
    auto document = read_document(options.file);
    if (!document) return document;
    if (auto done = merge(*document); !done) return std::unexpected(done.error());
  }
  for (const std::string& assignment : options.assignments) {
    auto one = wire::config_patch_from_assignment(assignment);
    if (!one)
      return give_up(Exit::usage, one.error().text,
                     "pgdba cluster config set postgresql.parameters.work_mem=8MB   (null removes)");
    if (auto done = merge(*one); !done) return std::unexpected(done.error());
  }
  return patch;
}

// A PostgreSQL parameter at the top level would have no effect, so it is moved to postgresql.parameters. A key that is
// stored at the top level can still be removed.
std::string qualify_parameters(const std::string& patch, const std::string& current) {
  const wire::JsonValue given = wire::parse_json_value(patch).value_or(wire::JsonValue::object());
  const wire::JsonValue stored = wire::parse_json_value(current).value_or(wire::JsonValue());
  wire::JsonValue out = wire::JsonValue::object(), parameters = given["postgresql"]["parameters"];
  for (const auto& [name, value] : *given.as_object()) {
    const bool is_parameter = model::is_postgres_setting(lower(name)) && !conf::dynamic_key_slip(name).empty();
    if (!is_parameter || (value.is_null() && !stored[name].is_null())) {
      out.set(name, value);
    } else {
      parameters.set(name, value);
    }
  }
  if (parameters == given["postgresql"]["parameters"]) return patch;
  wire::JsonValue postgresql = given["postgresql"];
  out.set("postgresql", postgresql.set("parameters", std::move(parameters)));
  return wire::format_json_value(out, JsonStyle::compact);
}

bool changes_parameters(const std::vector<wire::ConfigChange>& changes) {
  return std::ranges::any_of(changes, [](const wire::ConfigChange& change) { return change.path.starts_with("postgresql.parameters"); });
}

bool is_validated_by_members(const wire::ConfigChange& change) {
  return change.path.starts_with("postgresql.") && !change.path.starts_with("postgresql.use_") && change.path != "postgresql.clone_on_missing_wal";
}

void warn_of_lost_durability(const Progress& progress, const std::vector<wire::ConfigChange>& changes) {
  for (const wire::ConfigChange& change : changes) {
    std::string value = lower(change.after);
    std::erase(value, '"');
    const bool off = parse_bool(value) == false;
    const std::string path = lower(change.path);
    if (path == "postgresql.parameters.synchronous_commit" && (off || value == "local" || value == "remote_write")) {
      progress.warn(fmt::format("with synchronous_commit = {}, a crash or failover can lose acknowledged commits", value));
    } else if (off && (path == "postgresql.parameters.fsync" || path == "postgresql.parameters.full_page_writes")) {
      progress.warn(fmt::format("with {} = off, a power failure can corrupt the data", path.substr(path.rfind('.') + 1)));
    }
  }
}

Outcome<void> validate_on_members(ClusterAction& action, const std::string& config, const ConfigOptions& options) {
  const ConfigVerdict verdict = check_config(action, action.before.names(), config);
  for (const std::string& warning : verdict.warnings) action.progress().warn(warning);
  if (!options.force && !verdict.errors.empty()) {
    return give_up(Exit::refused, "the configuration was not changed: " + join(verdict.errors, "; "),
                   std::string("correct the value or install what is missing on those members") + (options.part_of_plan ? "" : "; --force stores it anyway"));
  }
  for (const std::string& error : verdict.errors) action.progress().warn(error);
  return {};
}

std::string describe_changes(const std::vector<wire::ConfigChange>& changes) {
  std::string out;
  for (const auto& change : changes) {
    if (change.path.starts_with(wire::kTuningKey) && changes_parameters(changes)) continue;  // repeats the parameters
    out += fmt::format("  {}: {} -> {}\n", change.path, change.before.empty() ? "(not set)" : change.before,
                       change.after.empty() ? "(not set)" : change.after);
  }
  return out;
}

// What is stored and changes nothing: slips of the keyboard, what has no effect here, and values that PostgreSQL's rules or
// each member replace. As `before` has it is not this command's doing.
std::vector<std::string> idle_changes(const Sight& cluster, const std::string& before, const std::string& after,
                                      const std::vector<wire::ConfigChange>& changes) {
  std::vector<std::string> out;
  const bool ours = std::ranges::any_of(cluster.members, [](const MemberSight& member) { return member.status && member.status->pgdba; });
  for (const wire::ConfigChange& change : changes) {
    if (change.after.empty()) continue;
    std::string problem = conf::dynamic_key_slip(change.path);
    if (problem.empty() && ours) problem = conf::dynamic_key_without_effect(change.path, change.after);
    if (!problem.empty()) out.push_back(fmt::format("{}: {}", change.path, problem));
  }
  const bool patroni = std::ranges::any_of(cluster.members, [](const MemberSight& member) { return member.status && !member.status->pgdba; });
  const auto replaced = [&](const std::string& json) {
    auto reading = wire::parse_dynamic_config(json);
    if (!reading) return std::vector<std::string>{};
    std::vector<std::string> warnings = conf::effective_parameters({}, reading->config, kNewestPostgres).warnings;
    for (std::string& times : wire::adjusted_times(reading->config.timings, patroni)) warnings.push_back(std::move(times));
    for (std::string& ignored : wire::archive_setting_warnings(json, reading->config.postgresql.parameters)) warnings.push_back(std::move(ignored));
    return warnings;
  };
  const std::vector<std::string> known = replaced(before);
  for (std::string& warning : replaced(after)) {
    if (std::ranges::find(known, warning) == known.end()) out.push_back(std::move(warning));
  }
  return out;
}

int64_t config_revision(const MemberSight* member) {
  return member != nullptr && member->status && member->status->pgdba ? member->status->pgdba->config_revision : 0;
}

std::vector<std::string> not_reloaded(const Sight& before, const Sight& after) {
  std::vector<std::string> names;
  for (const MemberSight& member : after.members) {
    const int64_t revision = config_revision(&member);
    if (revision != 0 && member.status->state == model::PgState::running && revision == config_revision(before.find(member.name)))
      names.push_back(member.name);
  }
  return names;
}

// After a change: as soon as each member that can say so has it. One that runs Patroni cannot; its word comes within some seconds.
Sight look_when_reloaded(ClusterAction& action) {
  bool all_say = true;
  const auto reloaded = [&](const Sight& sight) {
    all_say = std::ranges::all_of(sight.members, [](const MemberSight& m) { return !m.status || config_revision(&m) != 0; });
    return std::ranges::all_of(sight.members, [&](const MemberSight& m) {
      if (!m.status) return !stopped_responding(action.before, m);
      if (!m.status->state) return false;  // PostgreSQL did not respond, so pending restarts are unknown
      return config_revision(&m) != 0 ? config_revision(&m) > config_revision(action.before.find(m.name)) : m.pending_restart.value_or(false);
    });
  };
  auto sight = action.wait_until(reloaded, action.context.loop.after(3s));
  if (!sight && all_say) {
    action.progress().say("waiting for all members to receive the configuration");
    sight = action.wait_until(reloaded, action.context.loop.after(12s));
  } else if (!sight) {
    sight = action.wait_until([&](const Sight& now) { return not_reloaded(action.before, now).empty(); }, action.context.loop.after(12s));
  }
  return sight ? std::move(*sight) : action.look_again();
}

// Which settings wait for a restart is known when the members have reloaded.
void warn_of_pending_restart(ClusterAction& action, const Sight& seen) {
  std::vector<std::string> names;
  for (const MemberSight& member : seen.members) {
    if (member.pending_restart.value_or(false)) {
      names.push_back(member.name);
    } else if (stopped_responding(action.before, member) || (member.status && !member.status->state)) {
      action.progress().warn(fmt::format("could not check whether {} needs a restart: {}", member.name, action.status_command()));
    }
  }
  if (!names.empty())
    action.progress().warn(fmt::format("takes effect after a restart of {}: pgdba cluster restart --pending", join(names, ", ")));
}

}  // namespace

Done config_set(Context& context, const ConfigOptions& options) {
  if (options.assignments.empty() && options.file.empty())
    return give_up(Exit::usage, "nothing to set", "pgdba cluster config set ttl=5 postgresql.parameters.work_mem=8MB");
  auto patch = build_patch(options);
  if (!patch) return std::unexpected(patch.error());
  auto begun = ClusterAction::begin(context, options.target);
  if (!begun) return std::unexpected(begun.error());
  ClusterAction& action = **begun;
  Progress& progress = context.progress;
  auto current = action.fetch_config();
  if (!current) return std::unexpected(current.error());
  *patch = omit_absent_slots(qualify_parameters(*patch, *current), *current);
  *patch = wire::claim_strict_mode(*current, *patch);
  const bool access = affects_access(*current, *patch);
  if (access) patch = prepare_access_patch(action, *current, *patch);
  if (!patch) return std::unexpected(patch.error());
  auto patched = wire::patch_config(*current, *patch);
  if (!patched) return give_up(Exit::failed, patched.error().text);
  const wire::JsonValue pooler = wire::parse_json_value(*patch).value_or(wire::JsonValue())[wire::kPoolerKey];
  const bool poolers = !pooler.is_null() || wire::pooler_section(*current) != wire::pooler_section(patched->json);
  if (auto valid = check_pooler_patch(action, pooler); !valid) return std::unexpected(valid.error());
  const auto await_poolers_and_rules = [&] {
    const auto rules = access ? await_access_rules(action) : Outcome<void>();
    return rules && poolers ? await_pooler_settings(action, pooler) : rules;
  };
  if (!patched->changed) {
    if (auto applied = progress.dry_run() ? Outcome<void>() : await_poolers_and_rules(); !applied) return std::unexpected(applied.error());
    progress.say("the configuration already has these values; nothing was changed");
    if (progress.dry_run()) progress.plan("would change nothing\n");
    return Exit::done;
  }
  // What was wrong before is not this command's doing.
  std::vector<std::string> old_problems = wire::check_dynamic_config(*current);
  std::vector<std::string> problems = wire::check_dynamic_config(patched->json);
  std::erase_if(problems, [&](const std::string& problem) {
    return std::ranges::find(old_problems, problem) != old_problems.end();
  });
  if (!problems.empty()) return give_up(Exit::refused, join(problems, "; "), "pgdba cluster config show");
  // A plan has compared the declarations with the primary's slots.
  if (auto valid = options.part_of_plan ? Outcome<void>() : check_slot_definitions(*current, patched->json); !valid)
    return std::unexpected(valid.error());
  auto changes = wire::diff_config(*current, patched->json);
  if (!changes) return give_up(Exit::failed, changes.error().text);
  for (const std::string& idle : idle_changes(action.before, *current, patched->json, *changes)) progress.warn(idle);
  warn_of_lost_durability(progress, *changes);
  const auto role_change = check_role_change(action, *current, patched->json, options.force);
  if (!role_change) return std::unexpected(role_change.error());
  if (access || std::ranges::any_of(*changes, is_validated_by_members)) {
    if (auto valid = validate_on_members(action, patched->json, options); !valid) return std::unexpected(valid.error());
  }
  if (progress.dry_run()) {
    progress.plan("would change\n" + describe_changes(*changes));
    return Exit::done;
  }
  if (!options.part_of_plan) progress.say(trim("changes for all members:\n" + describe_changes(*changes)));
  if (auto sure = progress.confirm("Apply these changes?"); !sure) return std::unexpected(sure.error());
  auto answer = action.patch_config(*patch);
  if (!answer) return std::unexpected(answer.error());
  if (answer->status == 409)
    return give_up(Exit::failed, "the configuration was changed concurrently: " + client::message_of(*answer),
                   "the same command again");
  if (answer->status >= 300)
    return give_up(answer->status < 500 ? Exit::refused : Exit::failed, client::message_of(*answer),
                   "pgdba cluster config show");
  // Patroni answers by what its last round saw: for a moment still what was.
  auto in_force = [&](const Sight&) {
    auto now = action.fetch_config();
    if (!now) return false;
    if (const auto rest = wire::diff_config(patched->json, *now); rest && rest->empty()) return true;
    const auto repeated = wire::patch_config(*now, *patch);  // other settings may have changed meanwhile
    if (repeated && !repeated->changed) return true;
    const auto without_default = wire::patch_config(wire::suspend_strict_default(*now), *patch);  // the leader may have applied it again
    return without_default && !without_default->changed;
  };
  if (!action.wait_until(in_force, context.loop.after(10s)))
    return give_up(Exit::failed, "the stored configuration differs from the submitted one", "pgdba cluster config show");
  if (auto applied = await_poolers_and_rules(); !applied) return std::unexpected(applied.error());
  const Sight seen = changes_parameters(*changes) ? look_when_reloaded(action) : Sight();
  if (const auto behind = not_reloaded(action.before, seen); !behind.empty()) {
    const std::string text = fmt::format("the configuration is stored, but {} did not apply it in time", join(behind, ", "));
    if (!options.force) return give_up(Exit::failed, text, "pgdba doctor" + action.target.flag());
    progress.warn(text);
  }
  progress.phase("configuration written; members apply the settings that PostgreSQL accepts");
  if (!options.part_of_plan) warn_of_pending_restart(action, seen);
  return await_role_change(action, *role_change).transform([] { return Exit::done; });
}

}  // namespace pgdba::ops
