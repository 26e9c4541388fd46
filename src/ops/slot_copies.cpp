#include "ops/slot_copies.h"

#include <fmt/format.h>

#include <algorithm>

#include "wire/config_json.h"

namespace pgdba::ops {

namespace {

const MemberSight* only_standby(const Sight& status) {
  const auto is_standby = [&](const MemberSight& member) {
    return member.name != status.leader && member.status && !member.kept_back();
  };
  if (std::ranges::count_if(status.members, is_standby) != 1) return nullptr;
  const MemberSight& standby = *std::ranges::find_if(status.members, is_standby);
  return standby.tags.may_lead() && standby.status->pgdba ? &standby : nullptr;
}

// Includes the declared slots that the leader has not created yet. Empty if `standby` has all copies.
std::string slot_without_copy(const Sight& status, const model::DynamicConfig& config, const std::string& standby) {
  const wire::LogicalReplication logical = wire::logical_replication_of(status);
  for (const auto& [name, kind] : config.slots) {
    if (kind.logical && !std::ranges::contains(logical.consumers, name, &wire::SlotConsumer::slot)) return name;
  }
  return logical.slot_missing_on(standby);
}

bool awaits_restart_for_slots(const Sight& status) {
  return std::ranges::any_of(status.conditions,
                             [](const model::Condition& condition) { return condition.is("slot_copy_needs_restart"); });
}

}  // namespace

std::string copy_slots_to_only_standby(ClusterAction& action, const deploy::TargetOptions& target) {
  const Sight before = action.look_again();
  const MemberSight* standby = only_standby(before);
  if (standby == nullptr) return "";
  const auto unprotected = [&](const std::string& reason) {
    return fmt::format("{0} may lack a copy of a logical replication slot, which a failover would lose ({1}): {2}",
                       standby->name, reason, action.status_command());
  };
  const auto config = action.fetch_config();
  if (!config) return unprotected(config.error().text);
  const model::DynamicConfig settings = wire::parse_dynamic_config(*config).value_or(wire::ConfigReading()).config;
  const auto decided = action.wait_until(
      [&](const Sight& status) {
        return awaits_restart_for_slots(status) ||
               (status.leader_answers && slot_without_copy(status, settings, standby->name).empty());
      },
      action.context.loop.after(20s));
  if (!decided) return unprotected("it did not report one in time");
  if (!awaits_restart_for_slots(*decided)) return "";

  action.context.progress.phase(fmt::format("restarting {} to copy the logical replication slots", standby->name));
  action.context.progress.assume_yes();
  MembersOptions options;
  options.target = target;
  options.members = {standby->name};
  const bool acted_as_owner = action.act.has_value();
  action.act.reset();  // restart() looks up the cluster as the caller
  const Done restarted = restart(action.context, options);
  if (acted_as_owner) action.act.emplace(action.deployment->identity());
  return restarted ? "" : unprotected(restarted.error().text);
}

}  // namespace pgdba::ops
