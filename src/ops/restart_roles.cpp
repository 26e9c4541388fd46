#include "ops/restart_roles.h"

#include <fmt/format.h>

#include <thread>

namespace pgdba::ops {

namespace {

// An agent queries PostgreSQL at least once per second, and learns of a manual promotion only then.
constexpr Duration kRoleReportDelay = 1500ms;
constexpr Duration kRecentEtcdContact = 10s;

// A paused agent defers a restart while etcd has no leader key. If etcd is unreachable, it uses the last known leader.
bool defers_restart(const wire::NodeStatus& status) {
  const WallTime last_contact{std::chrono::seconds(status.dcs_last_seen.value_or(0))};
  return status.pgdba && status.pause && status.cluster_unlocked &&
         std::chrono::system_clock::now() - last_contact < kRecentEtcdContact;
}

}  // namespace

Outcome<void> check_role_before_restart(ClusterAction& action, const MembersOptions& options, const std::string& name) {
  if (!action.before.pause && options.role.empty()) return {};
  if (action.before.pause) {
    action.progress().say(fmt::format("checking the role of {}, because the cluster is paused", name));
    std::this_thread::sleep_for(kRoleReportDelay);
  }
  const auto refuse = [&](Exit exit, std::string_view reason, const std::string& next) {
    return give_up(exit, fmt::format("{} was not restarted: {}", name, reason), next);
  };
  const Sight status = action.look_again();
  const MemberSight* member = status.find(name);
  if (member == nullptr || !member->status)
    return refuse(Exit::unreachable, "its agent does not respond", action.status_command());
  if (is_unlocked_primary(status, *member) && !is_unlocked_primary(action.before, *action.before.find(name)))
    return refuse(Exit::refused, "it now runs as a primary without the leader lock, and its writes could be lost",
                  action.status_command());
  const bool leads = status.leader == name;
  if (options.role == "replica" && leads)
    return refuse(Exit::refused, "it has become the leader", action.status_command());
  // With --pending, the command may have demoted the leader itself.
  if (!options.role.empty() && options.role != "replica" && !leads && !options.pending)
    return refuse(Exit::refused, "it is no longer the leader", action.status_command());
  if (defers_restart(*member->status))
    return refuse(Exit::refused, "the cluster is paused and has no leader",
                  "pgdba cluster resume" + action.target.flag());
  return {};
}

}  // namespace pgdba::ops
