// `pgdba node list`: each server with what it has of PostgreSQL, etcd and certificates. `pgdba node status`: this one.
#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "client/observe.h"
#include "deploy/server/etcd_members.h"
#include "deploy/server/node_common.h"

namespace pgdba::deploy {

namespace {

using node::NodeFile;

// Only root and the cluster's user can ask etcd. For everybody else it is unknown, which is not "none".
std::optional<std::vector<node::EtcdMember>> etcd_members(Context& context, const NodeFile& node) {
  node::EtcdMembers members(context.loop, node);
  const BootTime deadline = context.loop.after(3s);
  auto list = net::run_blocking(context.loop, members.list(deadline), deadline);
  return list ? std::optional(std::move(*list)) : std::nullopt;
}

std::optional<std::string> vote(const std::optional<std::vector<node::EtcdMember>>& members,
                                const node::Server& server) {
  if (!members) return std::nullopt;
  const std::string url = node::https(server.address, node::kEtcdPeerPort);
  const auto found = std::ranges::find_if(*members, [&](const node::EtcdMember& member) {
    return std::ranges::find(member.peer_urls, url) != member.peer_urls.end();
  });
  return found == members->end() ? "none" : found->learner ? "learner" : "voter";
}

}  // namespace

Outcome<ServerList> list_servers(Context& context, const NodeOptions& options) {
  auto node = find_node(options);
  if (!node) return tl::unexpected(node.error());
  node->servers = newest_servers(context, *node);
  const auto members = etcd_members(context, *node);
  const Target target = node_target(*node);
  Rest rest(context.loop, target.credentials, target.tls);
  const Sight sight = client::observe(rest, target, 2s);
  ServerList out{node->cluster, {}};
  for (const node::Server& server : node->servers) {
    const MemberSight* seen = sight.find(server.name);
    const std::string state = seen == nullptr ? "missing" : sight.leader == server.name ? "primary" : seen->state;
    out.servers.push_back(
        {server.name, server.address, state, vote(members, server), server.authority, server.certificate_ends});
  }
  return out;
}

Outcome<ServerStatus> server_status(Context& context, const NodeOptions& options) {
  auto node = find_node(options);
  if (!node) return tl::unexpected(node.error());
  return ServerStatus{node->cluster,
                      node->self.name,
                      node->self.address,
                      node->folder(),
                      node->state(),
                      vote(etcd_members(context, *node), node->self),
                      node->self.authority,
                      certificate_expiry(node->certificate()),
                      certificate_expiry(node->authority_certificate()),
                      half_made(*node)};
}

}  // namespace pgdba::deploy
