#include "ops/app/superuser_access.h"

namespace pgdba::ops {

Outcome<SuperuserAccess> find_superuser_access(const ClusterAction& action) {
  const Sight& status = action.before;
  const auto known = action.deployment->connections();
  SuperuserAccess out;
  for (size_t i = 0; i < status.members.size(); ++i) {
    const deploy::ConnectionInfo member = action.deployment->member_connection(status, i);
    out.members.push_back(member);
    if (member.closed.empty()) out.connections.members.push_back(member.target);
    if (status.leader != member.member) continue;
    if (!member.closed.empty() && !known) return std::unexpected(known.error());
    out.primary = member.target;
  }
  if (out.primary.host.empty())
    return give_up(Exit::unreachable, "the cluster has no reachable leader", action.status_command());
  if (known) out.connections = *known;
  net::forget_libpq_environment();
  return out;
}

Failure superuser_login_failure(const ClusterAction& action, Error error) {
  return as_failure(std::move(error).context("could not connect to the primary as a superuser"),
                    action.deployment->files().passfile.empty()
                        ? "the same command with a superuser in PGUSER, and PGPASSWORD or PGPASSFILE"
                        : action.status_command());
}

}  // namespace pgdba::ops
