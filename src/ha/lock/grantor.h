// A replica's side of the replica lease: it grants the lease, and it detects a silent leader.
//
// Invariant: votes_from() is never earlier than the end of any lease on which the leader, a pooler or a load balancer
// may rely because of this member. That includes its own grants (Q1), those of a previous agent (Q2), and leases that
// were calculated from a previous sync set (Q5) or timeout (Q2). A member that has voted against a term grants nothing
// in that term (Q3).
#pragma once

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "ha/lock/leader_link.h"
#include "ha/rules.h"
#include "model/replica_lease.h"

namespace pgdba::ha {

class Grantor {
 public:
  explicit Grantor(const Rules& rules) : rules_(rules) {}

  // Called at the start of each step. `ttl` is the longest that another process may still be using.
  void follow(const model::ClusterView& cluster, Duration ttl, BootTime now);
  // Called at the end of each step with the oldest term that can receive a grant. nullopt: none can.
  void grant_from(std::optional<model::Term> term) { oldest_term_ = term; }
  // True: the lease is granted.
  bool receive(const model::Heartbeat& heartbeat, BootTime now);

  [[nodiscard]] Duration timeout() const { return timeout_; }
  [[nodiscard]] BootTime granted_until() const { return granted_until_; }
  [[nodiscard]] BootTime votes_from() const;
  [[nodiscard]] int recent_failovers() const { return static_cast<int>(failovers_.size()); }
  [[nodiscard]] bool released() const { return released_ && newest_.first == term_; }

  struct Watch {
    bool ping = false;  // a heartbeat is overdue: ask the leader's agent and PostgreSQL for a response
    bool silent = false;
    BootTime next{};  // of the next call
  };
  // Silence is counted only while this is called on time, so a member that was stalled starts again.
  Watch watch(BootTime now);
  void leader_responded(BootTime at);
  LeaderLink& link() { return link_; }
  [[nodiscard]] const LeaderLink& link() const { return link_; }

 private:
  const Rules& rules_;
  LeaderLink link_;
  Duration timeout_{};
  Duration backoff_{};  // replaces the timeout after recent failovers
  model::Term term_ = 0;
  model::Revision term_mod_ = 0;
  model::Revision sync_mod_ = 0;
  std::vector<BootTime> failovers_;

  std::optional<model::Term> oldest_term_;
  std::pair<model::Term, int64_t> newest_{};  // term and serial of the newest heartbeat
  bool released_ = false;
  BootTime granted_until_{};
  BootTime changes_settle_at_{};

  BootTime heard_at_{};
  BootTime watched_at_{};
  BootTime pinged_at_{};
};

}  // namespace pgdba::ha
