#include "ops/config_tune.h"

#include <fmt/format.h>

#include <algorithm>

#include "backup/runner.h"
#include "base/text.h"
#include "ops/config_survey.h"
#include "ops/diagnosis/ask_postgres.h"
#include "wire/tuning_record.h"

namespace pgdba::ops {

namespace {

// initdb and the agent write these values to the files, so they do not show a decision of the operator.
bool is_initial_value(const std::string& name, const ConfiguredSetting& setting) {
  static const std::map<std::string, std::string> kInitial = {
      {"shared_buffers", "128MB"}, {"max_wal_size", "1GB"}, {"min_wal_size", "80MB"}, {"max_worker_processes", "8"}};
  return setting.source == "default" || (kInitial.contains(name) && kInitial.at(name) == setting.value);
}

// The name as the dynamic configuration spells it; empty if it is not stored there.
std::string stored_parameter_name(const wire::JsonValue& config, const std::string& name) {
  if (const auto* parameters = config["postgresql"]["parameters"].as_object()) {
    for (const auto& parameter : *parameters) {
      if (iequals(parameter.first, name)) return parameter.first;
    }
  }
  return "";
}

// Why a setting must not be changed; empty if it can be.
std::string reason_to_keep(const std::string& name, const std::vector<MemberSurvey>& members,
                           const wire::JsonValue& config, bool overwrite) {
  const std::string stored = stored_parameter_name(config, name);
  const bool appended = name == deploy::kPreloadSetting;
  bool is_explicit = !stored.empty() && !wire::has_computed_value(config, stored);
  for (const MemberSurvey& member : members) {
    const ConfiguredSetting setting = member.setting(name);
    if (setting.source == "alter_system") return "set by ALTER SYSTEM on " + member.connection.member;
    if (appended && setting.value != members.front().setting(name).value) return "the members have different values";
    if (!stored.empty() || is_initial_value(name, setting)) continue;
    if (setting.source == "main") return "set in the local configuration of " + member.connection.member;
    is_explicit = true;
  }
  return is_explicit && !overwrite && !appended ? "set explicitly; --overwrite replaces it" : "";
}

// `members` are the measured ones, with the leader first.
void compare_settings(const Progress& progress, const std::vector<MemberSurvey>& members, const wire::JsonValue& config,
                      bool overwrite, TunePlan& plan) {
  const MemberSurvey& leader = members.front();
  std::vector<std::string> without_library;
  for (const MemberSurvey& member : members) {
    plan.members.emplace_back(member.connection.member, member.resources);
    plan.smallest.limit_to(member.resources);
    if (!member.has_statements_library) without_library.push_back(member.connection.member);
  }
  if (std::ranges::any_of(members, [](const MemberSurvey& member) { return member.resources.disk == 0; })) {
    plan.smallest.disk = 0;
    progress.warn("no WAL sizes are proposed: not all members report the size of their disk");
  }
  auto proposals =
      deploy::propose_settings(plan.smallest, parse_int(leader.setting("max_connections").value).value_or(100));
  if (without_library.empty()) {
    std::ranges::copy(deploy::propose_statement_statistics(leader.setting(deploy::kPreloadSetting).value),
                      std::back_inserter(proposals));
    plan.create_extension = !leader.has_statements_extension;
  } else {
    progress.warn("pg_stat_statements is not proposed: install PostgreSQL's contrib modules on " +
                  join(without_library, ", "));
  }
  for (const deploy::ProposedSetting& proposed : proposals) {
    const auto differing = std::ranges::find_if(
        members, [&](const MemberSurvey& member) { return !proposed.matches(member.setting(proposed.name).value); });
    const ConfiguredSetting current = (differing == members.end() ? leader : *differing).setting(proposed.name);
    TunedSetting setting{.proposed = proposed, .current = current.value, .needs_restart = current.needs_restart};
    if (differing != members.end()) {
      const std::string stored = stored_parameter_name(config, proposed.name);
      if (!stored.empty()) setting.proposed.name = stored;
      setting.kept_because = reason_to_keep(proposed.name, members, config, overwrite);
      if (setting.kept_because.empty() && config["postgresql"]["parameters"].text(stored) == proposed.value)
        setting.kept_because = "stored already, but not in effect on " + differing->connection.member;
      setting.action = setting.kept_because.empty() ? TunedSetting::Action::change : TunedSetting::Action::keep;
    }
    plan.settings.push_back(std::move(setting));
  }
}

// Each step is atomic, and a later run proposes whatever an interrupted one left undone.
Outcome<void> apply_tuning(ClusterAction& action, const TuneOptions& options, const TunePlan& plan,
                           const net::PgTarget& primary) {
  Progress& progress = action.context.progress;
  const auto changes = plan.changes();
  if (changes.empty() && !plan.create_extension) return {};
  if (auto confirmed = progress.confirm("Apply these changes?"); !confirmed) return confirmed;
  progress.assume_yes();
  if (!changes.empty()) {
    ConfigOptions set;
    set.target = options.target;
    const wire::JsonValue patch = deploy::tuning_patch(changes);
    for (const auto& [key, value] : *patch.as_object())
      set.assignments.push_back(key + "=" + wire::format_json_value(value, JsonStyle::compact));
    action.act.reset();  // config_set() looks up the cluster as the caller
    if (const auto stored = config_set(action.context, set); !stored) return std::unexpected(stored.error());
    action.act.emplace(action.deployment->identity());
  }
  if (!plan.create_extension) return {};
  backup::Runner runner(action.context.loop, os::current_identity());
  if (const auto created = runner.ask(primary, deploy::kCreateStatementsExtension); !created) {
    return give_up(changes.empty() ? Exit::failed : Exit::partly,
                   "could not create the extension pg_stat_statements: " + created.error().text,
                   "pgdba cluster config tune --apply" + action.target.flag());
  }
  progress.phase("created the extension pg_stat_statements in database " + primary.dbname);
  return {};
}

}  // namespace

std::vector<deploy::ProposedSetting> TunePlan::changes() const {
  std::vector<deploy::ProposedSetting> out;
  for (const TunedSetting& setting : settings) {
    if (setting.action == TunedSetting::Action::change) out.push_back(setting.proposed);
  }
  return out;
}

Outcome<TunePlan> config_tune(Context& context, const TuneOptions& options,
                              const std::function<void(const TunePlan&)>& on_plan) {
  auto begun = ClusterAction::begin(context, options.target);
  if (!begun) return std::unexpected(begun.error());
  ClusterAction& action = **begun;
  if (auto allowed = check_superuser_access(*action.deployment); !allowed) return std::unexpected(allowed.error());
  if (!action.before.leader_answers)
    return give_up(Exit::refused, "the cluster has no running leader", action.status_command());
  const auto config = action.fetch_config();
  if (!config) return std::unexpected(config.error());
  TunePlan plan;
  std::vector<MemberSurvey> members;
  for (MemberSurvey& member : survey_members(action)) {
    const bool is_leader = action.before.leader == member.connection.member;
    if (member.problem.empty()) {
      members.insert(is_leader ? members.begin() : members.end(), std::move(member));
      continue;
    }
    plan.unmeasured.push_back(member.connection.member + ": " + member.problem);
    if (is_leader)
      return give_up(Exit::failed, "could not measure " + plan.unmeasured.back(),
                     query_failure_hint(*action.deployment));
    context.progress.warn("could not measure " + plan.unmeasured.back());
  }
  compare_settings(context.progress, members, wire::parse_json_value(*config).value_or(wire::JsonValue()),
                   options.overwrite, plan);
  on_plan(plan);
  if (plan.changes().empty() && std::ranges::any_of(action.before.members, [](const MemberSight& member) {
        return member.pending_restart == true;
      }))
    context.progress.warn("some settings take effect after a restart: pgdba cluster restart --pending");
  if (!options.apply) return plan;
  if (!plan.unmeasured.empty())
    return give_up(Exit::refused, "nothing was changed: the settings might not fit a member that could not be measured",
                   action.status_command());
  if (context.progress.dry_run()) return plan;
  if (auto applied = apply_tuning(action, options, plan, members.front().connection.target); !applied)
    return std::unexpected(applied.error());
  plan.applied = true;
  return plan;
}

}  // namespace pgdba::ops
