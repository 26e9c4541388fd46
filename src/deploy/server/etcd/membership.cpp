#include "deploy/server/etcd/membership.h"

#include <algorithm>
#include <csignal>

#include "deploy/config/member_tags.h"
#include "deploy/server/etcd/etcd_files.h"
#include "deploy/server/setup/setup.h"
#include "net/log.h"

namespace pgdba::deploy {

namespace {

Task<Result<Membership>> membership_from(net::Loop& loop, const NodeFile& node, const Server& source) {
  EtcdMembers etcd(loop, node, source);
  auto servers = co_await etcd.servers(loop.after(2s));
  if (!servers) co_return std::unexpected(servers.error());
  if (servers->empty()) co_return fail(Errc::unavailable, "etcd has no server list");
  auto members = co_await etcd.list(loop.after(2s));
  if (!members) co_return std::unexpected(members.error());
  Membership out{source, std::move(*servers), std::move(*members)};
  co_return out;
}

}  // namespace

bool Membership::lists(const Server& server) const {
  const auto found = std::ranges::find(servers, server.name, &Server::name);
  return found != servers.end() && found->address == server.address;
}

const EtcdMember* Membership::member_of(const Server& server) const {
  for (const EtcdMember& member : members) {
    if (std::ranges::count(member.peer_urls, etcd_peer_url(server)) > 0) return &member;
  }
  return nullptr;
}

Task<Result<Membership>> membership_from_peers(net::Loop& loop, NodeFile node) {
  for (const Server& server : node.servers) {
    if (!server.etcd || server.name == node.self.name) continue;
    auto found = co_await membership_from(loop, node, server);
    if (found) co_return found;
  }
  co_return fail(Errc::unavailable, "etcd has no quorum, or this server cannot reach it");
}

Result<Membership> query_membership(net::Loop& loop, const NodeFile& node) {
  auto found = net::run_blocking(loop, membership_from_peers(loop, node), loop.after(30s));
  if (found || !node.self.etcd) return found;
  auto own = net::run_blocking(loop, membership_from(loop, node, node.self), loop.after(5s));
  return own ? own : found;
}

Result<void> exclude_removed_member(const NodeFile& node) {
  if (!node.self.has_data()) return {};
  const std::string tags(kRemovedMemberTags);
  const auto text = os::read_file(node.yaml());
  if (!text) return std::unexpected(text.error());
  if (text->ends_with(tags)) return {};
  const auto secrets = ensure_secrets(node);
  if (!secrets) return std::unexpected(secrets.error());
  if (auto done = os::write_atomic(node.yaml(), agent_text(node, *secrets, false) + tags); !done) return done;
  if (const auto agent = find_service_process(node, "agent")) os::send_signal(*agent, SIGHUP);
  log::warning("keeper", "this server was removed from the cluster: sudo pgdba node reset --cluster {}", node.cluster);
  return {};
}

}  // namespace pgdba::deploy
