// Detects that this server's etcd member has committed entries that its cluster has not, because most members were
// restored from older copies. Raft never repairs that: the member hangs, or serves different data.
//
// Invariant: divergence is reported only if a majority of the voters each prove it, by a different committed entry at
// the same index, or by a lower commit index after a quorum read. Neither is possible in an intact cluster.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "deploy/server/etcd/etcd_members.h"

namespace pgdba::deploy {

class EtcdDivergence {
 public:
  enum class State : uint8_t { no_quorum, not_serving, serving };

  explicit EtcdDivergence(net::Loop& loop) : loop_(loop) {}

  // False unless a comparison is due. Comparisons back off until `state` changes. `members` is empty if unknown.
  Task<bool> detect(const NodeFile& node, const std::vector<EtcdMember>& members, State state);
  void suspend_until(BootTime time) { earliest_ = time; }

 private:
  net::Loop& loop_;
  State state_ = State::no_quorum;
  Duration interval_{};
  BootTime due_{};
  BootTime earliest_{};
};

// The keeper's response to EtcdMembers::log_summary().
wire::JsonValue answer_etcd_log(const NodeFile& node, const std::string& request);

}  // namespace pgdba::deploy
