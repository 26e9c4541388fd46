#include "deploy/server/etcd/etcd_leader.h"

#include <fmt/format.h>

#include <utility>

#include "deploy/server/etcd/etcd_files.h"
#include "deploy/server/etcd/etcd_members.h"
#include "net/log.h"
#include "wire/cluster_json.h"
#include "wire/keys.h"

namespace pgdba::deploy {

Task<void> EtcdLeaderPlacement::poll(NodeFile node) {
  if (!node.self.etcd || node.servers.size() < 3 || loop_.now() < next_attempt_) co_return;
  const std::string key = fmt::format("/service/{}/{}", node.cluster, wire::keys::term);
  const auto range = co_await store_.range_prefix(key, dcs::Read::linearizable, loop_.after(1s));
  if (!range || range->kvs.empty()) co_return;
  const auto term = wire::parse_term(range->kvs.front().value);
  if (!term || std::exchange(term_, term->term) != term->term) co_return;
  if (term->leader != node.self.name || term->failure_timeout == Duration{}) co_return;

  EtcdMembers etcd(loop_, node, node.self);
  const EtcdProbe own = co_await etcd.probe(etcd_peer_url(node.self), loop_.after(2s));
  if (!own.leads) co_return;
  for (const EtcdMember& member : own.members) {
    if (member.id == own.id || member.learner || member.peer_urls.empty()) continue;
    const EtcdProbe other = co_await etcd.probe(member.peer_urls.front(), loop_.after(1s));
    if (other.id != member.id || !other.has_leader) continue;
    const auto moved = co_await etcd.transfer_leadership(member.id, loop_.after(3s));
    if (moved) {
      log::info("keeper", "moved the etcd leader to {} because the primary runs on this server", member.name);
      co_return;
    }
    log::warning("keeper", "could not move the etcd leader to {}: {}", member.name, moved.error().text);
    next_attempt_ = loop_.after(60s);
  }
}

}  // namespace pgdba::deploy
