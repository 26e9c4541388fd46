#include "ops/restart_roles.h"

#include <fmt/format.h>

#include <algorithm>
#include <thread>

namespace pgdba::ops {

namespace {

// An agent queries PostgreSQL at least once per second, and learns of a manual promotion only then.
constexpr Duration kRoleReportDelay = 1500ms;
constexpr Duration kEtcdContactTimeout = 5s;

bool selects_leader(const MembersOptions& options) {
  return !options.role.empty() && options.role != "replica";
}

// A paused agent defers a restart while etcd has no leader key. If etcd is unreachable, it uses the last known leader.
bool defers_restart(ClusterAction& action, const MemberSight& member) {
  if (!member.status->pgdba || !member.status->pause || !member.status->cluster_unlocked) return false;
  const auto has_read_etcd = [&](const Sight& status) {
    const MemberSight* current = status.find(member.name);
    return current != nullptr && current->status && current->status->dcs_last_seen > member.status->dcs_last_seen;
  };
  const auto status = action.wait_until(has_read_etcd, action.context.loop.after(kEtcdContactTimeout));
  return status && status->find(member.name)->status->cluster_unlocked;
}

}  // namespace

Outcome<void> check_selected_leader(ClusterAction& action, const MembersOptions& options) {
  const auto& leader = action.before.leader;
  if (!selects_leader(options) || !leader || action.look_again().leader == leader) return {};
  return give_up(Exit::refused, fmt::format("{} was not restarted: it is no longer the leader", *leader),
                 action.status_command());
}

Outcome<void> check_role_before_restart(ClusterAction& action, const MembersOptions& options, const std::string& name) {
  const auto refuse = [&](Exit exit, std::string_view reason, const std::string& next) {
    return give_up(exit, fmt::format("{} was not restarted: {}", name, reason), next);
  };
  Sight status = action.look_again();
  if (status.pause || action.before.pause) {
    action.progress().say(fmt::format("checking the role of {}, because the cluster is paused", name));
    if (const MemberSight* member = status.find(name);
        member != nullptr && member->status && defers_restart(action, *member))
      return std::unexpected(action.failure_of(model::condition("restart_in_pause", name)));
    std::this_thread::sleep_for(kRoleReportDelay);
    status = action.look_again();
    const MemberSight* member = status.find(name);
    if (member == nullptr || !member->status)
      return refuse(Exit::unreachable, "its agent does not respond", action.status_command());
    if (is_unlocked_primary(status, *member) && std::ranges::count(action.confirmed_primaries, name) == 0)
      return refuse(Exit::refused, "it now runs as a primary without the leader lock, and its writes could be lost",
                    action.status_command());
  }
  if (options.role == "replica" && status.leader == name)
    return refuse(Exit::refused, "it has become the leader", action.status_command());
  // With --pending, the command may have demoted the leader itself.
  const bool demoted_earlier = options.pending && action.before.leader != name;
  if (selects_leader(options) && !demoted_earlier && status.leader != name)
    return refuse(Exit::refused, "it is no longer the leader", action.status_command());
  return {};
}

}  // namespace pgdba::ops
