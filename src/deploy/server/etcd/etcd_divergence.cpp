#include "deploy/server/etcd/etcd_divergence.h"

#include <algorithm>

#include "deploy/server/etcd/etcd_files.h"
#include "deploy/server/etcd/etcd_log.h"
#include "deploy/server/setup/setup.h"
#include "net/log.h"

namespace pgdba::deploy {

namespace {

constexpr Duration kMinComparisonInterval = 5s;
constexpr Duration kMaxComparisonInterval = 10min;

std::vector<Server> voting_servers(const NodeFile& node, const std::vector<EtcdMember>& members, bool is_learner) {
  std::vector<Server> voters = node.servers;
  std::erase_if(voters, [&](const Server& server) {
    const auto learns = [&](const EtcdMember& member) {
      return member.learner && std::ranges::count(member.peer_urls, etcd_peer_url(server)) > 0;
    };
    return !server.etcd || std::ranges::any_of(members, learns) || (is_learner && server.name == node.self.name);
  });
  return voters;
}

// `own` was read before these requests, so an intact cluster has committed at least as much.
Task<bool> proves_divergence(net::Loop& loop, const NodeFile& node, const Server& voter, const EtcdLog& own) {
  EtcdMembers etcd(loop, node, voter);
  const auto summary = co_await etcd.log_summary(voter.address, own.first, own.commit, loop.after(3s));
  if (summary && !summary->text("digest").empty()) co_return own.conflicts_with(*summary);
  const auto commit = co_await etcd.commit_index(loop.after(2s));
  co_return commit.value_or(own.commit) < own.commit;
}

}  // namespace

Task<bool> EtcdDivergence::detect(const NodeFile& node, const std::vector<EtcdMember>& members, State state) {
  if (loop_.now() < earliest_ || (state == state_ && loop_.now() < due_)) co_return false;
  interval_ = std::clamp(state == state_ ? 2 * interval_ : Duration{}, kMinComparisonInterval, kMaxComparisonInterval);
  state_ = state;
  earliest_ = loop_.after(kMinComparisonInterval);
  due_ = loop_.after(interval_);
  if (!find_service_process(node, "etcd")) co_return false;

  const EtcdLog own = read_etcd_log(etcd_wal_directory(node));
  // A learner serves its status, but not the member list.
  const std::vector<Server> voters = voting_servers(node, members, state == State::serving && members.empty());
  size_t proofs = 0;
  for (const Server& voter : voters) {
    if (voter.name == node.self.name) continue;
    const bool proven = co_await proves_divergence(loop_, node, voter, own);
    if (proven) ++proofs;
  }
  if (proofs <= voters.size() / 2) co_return false;
  log::warning("keeper", "the etcd member has diverged from the majority, which may have been restored from copies");
  interval_ = {};
  co_return true;
}

wire::JsonValue answer_etcd_log(const NodeFile& node, const std::string& request) {
  const wire::JsonValue range = wire::parse_json_value(request).value_or(wire::JsonValue());
  return read_etcd_log(etcd_wal_directory(node))
      .summary(static_cast<uint64_t>(range.integer("first")), static_cast<uint64_t>(range.integer("last")));
}

}  // namespace pgdba::deploy
