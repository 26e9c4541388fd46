// How long the leader's own agent has confirmed that no other member can become the primary.
//
// Invariant: while the replica lease is in force, a server is assigned only under such a confirmation, however recent
// the view of etcd is. A confirmation counts from when it was requested, for its own term, and for at most ttl/2.
#pragma once

#include <algorithm>
#include <cstdint>

#include "pool/connection/context.h"

namespace pgdba::pool {

class LeaderConfirmation {
 public:
  void received(uint64_t term, TimePoint requested_at, Micros valid_for, Micros ttl) {
    const TimePoint until = requested_at + std::min(valid_for, ttl / 2).count();
    until_ = term == term_ ? std::max(until_, until) : until;
    term_ = term;
  }

  // Never 0, which RouteState::fresh_until would take for "no limit".
  [[nodiscard]] TimePoint until(uint64_t term) const { return term == term_ ? std::max<TimePoint>(until_, 1) : 1; }

  [[nodiscard]] TimePoint fresh_until(uint64_t term, bool replica_lease, TimePoint by_etcd, const Rules& rules) const {
    return replica_lease && rules.supported_leader_only ? until(term) : std::max(by_etcd, until(term));
  }

 private:
  uint64_t term_ = 0;
  TimePoint until_ = 0;
};

}  // namespace pgdba::pool
