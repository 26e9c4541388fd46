#include "ops/sites/cluster_role.h"

#include <fmt/format.h>

#include "ops/action.h"
#include "ops/slot_copies.h"
#include "ops/standby_cluster.h"
#include "ops/upgrade/upgrade.h"
#include "wire/config_json.h"
#include "wire/site_status.h"

namespace pgdba::ops {

namespace {

wire::JsonValue standby_section(const ClusterRoleOptions& options) {
  wire::JsonValue section;
  for (const auto& [name, value] : {std::pair{"host", options.host},
                                    {"port", options.port},
                                    {"restore_command", options.restore_command},
                                    {"primary_slot_name", options.primary_slot_name},
                                    {"application_name", options.application_name}}) {
    if (!value.empty()) section.set(name, value);
  }
  return section;
}

bool leader_serves_as(const Sight& cluster, model::Role role) {
  const MemberSight* leader = cluster.leader_sight();
  if (leader == nullptr || !leader->status) return false;
  const wire::NodeStatus& status = *leader->status;
  const bool has_position = role == model::Role::primary ? status.primary.has_value() : status.replica.has_value();
  return status.role == role && has_position && status.state == model::PgState::running &&
         (!status.pgdba || status.pgdba->gate_open);
}

// A cluster without a second site only has `standby_cluster` added or removed.
Outcome<ClusterRoleChange> change_standby_section(ClusterAction& action, const ClusterRoleOptions& options) {
  Progress& progress = action.context.progress;
  const bool promote = options.action == "promote";
  const auto config = action.fetch_config();
  if (!config) return std::unexpected(config.error());
  const auto typed = wire::parse_dynamic_config(*config);
  if (!typed) return std::unexpected(as_failure(typed.error()));
  if (!promote && !options.names_source() && !typed->config.standby_cluster) {
    return give_up(Exit::usage, "a cluster without a second site needs a source to replicate from",
                   "the same command with --host, --port or --restore-command");
  }
  const wire::JsonValue section = standby_section(options);
  const std::string patch =
      promote || !section.is_null() ? wire::format_json_value(wire::JsonValue().set("standby_cluster", section)) : "{}";
  const auto patched = wire::patch_config(*config, patch);
  if (!patched) return std::unexpected(as_failure(patched.error()));
  if (auto valid = check_role_change(action, *config, patched->json, options.force); !valid)
    return std::unexpected(valid.error());
  if (progress.dry_run()) {
    progress.plan(patched->changed ? fmt::format("would {} the cluster\n", options.action) : "would change nothing\n");
    return ClusterRoleChange{};
  }
  if (patched->changed) {
    const auto sure =
        progress.confirm(promote ? "Promote this standby cluster?" : "Make this cluster a standby cluster?");
    if (!sure) return std::unexpected(sure.error());
    if (action.look_again().pause) return refuse_in_pause(action);
    const auto answer = action.patch_config(patch);
    if (!answer) return std::unexpected(answer.error());
    if (answer->status >= 300) return give_up(Exit::failed, client::message_of(*answer), action.status_command());
  }
  const model::Role role = promote ? model::Role::primary : model::Role::standby_leader;
  const auto after = action.wait_until([&](const Sight& cluster) { return leader_serves_as(cluster, role); },
                                       action.context.loop.after(from_seconds(options.timeout_s)));
  const char* name = promote ? "primary" : "standby leader";
  if (!after) {
    return give_up(Exit::timed_out, fmt::format("the change is stored, but no {} accepts clients yet", name),
                   action.status_command());
  }
  warn_of_abandoned_archive(action, *after);
  progress.phase(fmt::format("{} is the {}", *after->leader, name));
  if (promote && patched->changed) action.say_if_strict_mode_is_suspended();
  if (!promote && after->leader_sight()->state != "streaming")
    progress.say("It is not streaming at the moment. To check again: " + action.status_command());
  return ClusterRoleChange{patched->changed, *after->leader};
}

}  // namespace

std::unexpected<Failure> refuse_in_pause(const ClusterAction& action) {
  return give_up(Exit::refused, "the cluster is paused", "pgdba cluster resume" + action.target.flag());
}

Outcome<ClusterRoleChange> change_cluster_role(Context& context, const ClusterRoleOptions& options) {
  const auto begun = ClusterAction::begin(context, options.target);
  if (!begun) return std::unexpected(begun.error());
  ClusterAction& action = **begun;
  if (action.before.pause) return refuse_in_pause(action);
  if (auto allowed = refuse_during_upgrade(action); !allowed) return std::unexpected(allowed.error());
  // A promoted cluster creates its declared logical slots.
  const auto protect_slots = [&](ClusterRoleChange change) {
    if (options.action != "promote" || context.progress.dry_run()) return change;
    if (const std::string warning = copy_slots_to_only_standby(action, options.target); !warning.empty())
      context.progress.warn(warning);
    return change;
  };
  if (!wire::site_status_of(action.before).is_null()) {
    if (standby_section(options).is_null()) return change_site_role(action, options).transform(protect_slots);
    return give_up(Exit::usage, "this cluster can only replicate from its other site", "pgdba cluster demote");
  }
  if (options.action != "unlink") return change_standby_section(action, options).transform(protect_slots);
  context.progress.say("there is no other site; nothing was changed");
  return ClusterRoleChange{false, action.before.leader.value_or("")};
}

Outcome<void> refuse_with_second_site(const Sight& cluster, const std::string& reason, std::string hint) {
  if (wire::site_status_of(cluster).is_null()) return {};
  if (hint.empty()) hint = "pgdba cluster unlink   on the primary site; afterwards, create the second site again";
  return give_up(Exit::refused, fmt::format("this cluster is one of two sites, and {}; nothing was changed", reason),
                 std::move(hint));
}

}  // namespace pgdba::ops
