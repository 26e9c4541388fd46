// `pgdba node list`: each server with what it has of PostgreSQL, etcd and certificates. `pgdba node status`: this one.
#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "client/observe.h"
#include "deploy/server/etcd/etcd_check.h"
#include "deploy/server/node_common.h"

namespace pgdba::deploy {

namespace {

// Only root and the cluster's user can query etcd. For other users the role is unknown, which is not "none".
std::optional<std::string> etcd_role(const EtcdQuorum& quorum, const Server& server) {
  if (quorum.members.empty()) return std::nullopt;
  const auto found = std::ranges::find(quorum.members, server.name, &EtcdQuorum::Member::name);
  if (found == quorum.members.end()) return "none";
  return found->voter ? "voter" : "learner";
}

std::optional<std::string> dns_name_of(const Server& server) {
  return server.dns_name.empty() ? std::nullopt : std::optional(server.dns_name);
}

}  // namespace

Outcome<ServerList> list_servers(Context& context, const NodeOptions& options) {
  auto node = find_node(options);
  if (!node) return std::unexpected(node.error());
  node->servers = newest_servers(context, *node);
  const Target target = node_target(*node);
  Rest rest(context.loop, target.credentials, target.tls);
  const Sight status = client::observe(rest, target, 2s);
  ServerList out{node->cluster, {}, check_etcd_quorum(context, *node, 2s)};
  std::vector<Server> hosts = node->servers;
  for (Server& host : newest_pooler_hosts(context, *node)) hosts.push_back(std::move(host));
  for (const Server& server : hosts) {
    const MemberSight* seen = status.find(server.name);
    const char* leader = status.standby_cluster() ? "standby leader" : "primary";
    const std::string state = seen == nullptr ? "missing" : status.leader == server.name ? leader : seen->state;
    out.servers.push_back({server.name, server.address, server.has_data() ? state : "none",
                           etcd_role(out.quorum, server), server.authority, server.certificate_ends,
                           role_name(server.role), dns_name_of(server)});
  }
  return out;
}

Outcome<ServerStatus> server_status(Context& context, const NodeOptions& options) {
  auto node = find_node(options);
  if (!node) return std::unexpected(node.error());
  const EtcdQuorum quorum = check_etcd_quorum(context, *node, 2s);
  return ServerStatus{node->cluster,
                      node->self.name,
                      node->self.address,
                      node->directory(),
                      node->state(),
                      etcd_role(quorum, node->self),
                      node->self.authority,
                      certificate_expiry(node->certificate()),
                      certificate_expiry(node->authority_certificate()),
                      half_made(*node),
                      quorum,
                      role_name(node->self.role),
                      dns_name_of(node->self)};
}

}  // namespace pgdba::deploy
