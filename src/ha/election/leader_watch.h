// Detects that the leader has failed, publishes this member's suspicion, and grants the replica lease.
// lock/grantor.h enforces Q1, Q2 and Q5.
//
// Invariant (W12): a suspicion needs evidence. That is two probes, at least suspect_gap apart, that were refused or
// found the address unreachable, the expiry of the replica lease, or a broken link (lock/leader_link.h). A probe that
// times out is no evidence.
//
// Invariant (W12): if one suspicion starts an election, a leader that was replaced while it held the lock and had not
// crashed does not suspect its successor before it has had contact with it, unless another member does. After
// kRapidFailovers elections within 3 * ttl, a member does not suspect the new leader for 3 * ttl unless it has streamed
// from it.
//
// Invariant (Q3): a member that has voted against a term grants it no lease.
#pragma once

#include <optional>
#include <string>

#include "ha/lock/grantor.h"
#include "ha/step/step.h"

namespace pgdba::ha {

class EtcdTracker;
class LeaderLock;

// q + 1 voters suspect the leader of this term, or the leader's own agent reports that its server has died.
bool leader_is_suspected(const Step& step);

class LeaderWatch {
 public:
  LeaderWatch(const Rules& rules, const EtcdTracker& etcd, const LeaderLock& lock)
      : etcd_(etcd), lock_(lock), grantor_(rules) {}

  void completed(const Finished& finished);
  void observe(const Step& step, bool primary_crashed);
  // Called at the end of each step, with the term of the election that this member has joined, if any.
  void prepare_grants(const Step& step, std::optional<model::Term> frozen_in);
  // Called in each step of a follower in synchronous mode.
  void watch(Step& step, bool uses_relay);
  // Returns true while this member's grant forbids it to vote or to take over.
  bool bound_by_grant(Step& step) const;

  [[nodiscard]] const Grantor& grantor() const { return grantor_; }
  [[nodiscard]] bool link_is_broken(BootTime now) const { return grantor_.link().broken(now); }
  bool grant(const model::Heartbeat& heartbeat, BootTime now);

 private:
  static constexpr int kRapidFailovers = 4;

  // The probes of the leader since replication stopped.
  struct Probes {
    model::Term term = 0;
    BootTime term_seen_at{};
    bool follows_rapid_failovers = false;
    bool streamed = false;  // in this term
    int failed = 0;
    bool refused = false;  // by both ports, in the last failed probe
    BootTime last_answered{};
    BootTime last_failed{};
    std::string evidence;
  };

  void probe_leader(Step& step);
  bool leader_is_cut_off(Step& step);
  bool leader_is_silent(Step& step);
  [[nodiscard]] bool abstains(const Step& step) const;

  const EtcdTracker& etcd_;
  const LeaderLock& lock_;

  Grantor grantor_;
  Probes probes_;
  BootTime leads_until_{};  // zero unless this member held the lock in the last step and had not crashed
  std::optional<model::Term> unreached_successor_;  // the term that replaced it, until there is contact with its leader
};

}  // namespace pgdba::ha
