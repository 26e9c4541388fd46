// The leader's side of the replica lease, for one tenure of the lock: the grants, and how long they support it.
//
// Invariant: no election on grounds of silence completes before until(). A grant counts from when its heartbeat was
// sent (Q4). Every value of `sync` that may be in etcd needs grants from |V| - q of its members (Q6), because those
// intersect any q + 1 voters. The leader-only state is never supported.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "ha/action.h"
#include "model/replica_lease.h"

namespace pgdba::ha {

// A key that only the leader changes: its value in the view, and writes that etcd may have applied or can still apply.
template <class T>
class PossibleValues {
 public:
  void observe(T value, model::Revision mod) {
    if (mod != mod_) values_.clear();  // the writes compared the previous revision
    mod_ = mod;
    values_[kObserved] = std::move(value);
  }
  void propose(ActionId write, T value) { values_[write] = std::move(value); }
  void not_applied(ActionId write) { values_.erase(write); }
  [[nodiscard]] bool certain() const { return values_.size() == 1; }
  [[nodiscard]] const std::map<ActionId, T>& all() const { return values_; }

 private:
  static constexpr ActionId kObserved = 0;
  std::map<ActionId, T> values_;
  model::Revision mod_ = 0;
};

class Support {
 public:
  PossibleValues<model::SyncState> sync;
  PossibleValues<Duration> timeout;  // of pgdba/term

  // `cluster` shows the term of this tenure.
  void follow(const model::ClusterView& cluster, const std::string& self);
  void granted(const model::Heartbeat& heartbeat, BootTime sent_at);
  // Grants for heartbeats that were sent until now no longer count.
  void release(BootTime now);

  [[nodiscard]] bool known() const { return term_ != 0; }
  // The shortest timeout that voters may be using. Zero: they wait for etcd's lease.
  [[nodiscard]] Duration shortest_timeout() const;
  // When the oldest of the required grants was requested. nullopt: there is no support.
  [[nodiscard]] std::optional<BootTime> renewed_at() const;
  // The end of the support under this timeout. In the leader-only state, which has no elections, `without_voters`.
  [[nodiscard]] BootTime until(Duration failure_timeout, BootTime without_voters) const;
  // REST API addresses by member. A voter's address is kept when its member key expires.
  [[nodiscard]] const std::map<std::string, std::string>& recipients() const { return recipients_; }

  // Covers clock drift, and the time between a check of the lease and the start of a read.
  static Duration usable(Duration failure_timeout) { return failure_timeout * 9 / 10; }

 private:
  struct Grant {
    BootTime sent_at{};
    Duration timeout{};
  };
  template <class End>
  [[nodiscard]] BootTime quorum_time(const model::SyncState& state, End end) const;

  model::Term term_ = 0;
  model::Revision revision_ = 0;
  std::map<std::string, Grant> grants_;
  std::map<std::string, std::string> recipients_;
  BootTime released_at_{};
};

}  // namespace pgdba::ha
