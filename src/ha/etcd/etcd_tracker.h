// What this member remembers about etcd beyond the current keys: when they changed, and whether etcd was replaced.
//
// Invariant (W13): after etcd was wiped or restored, its keys entitle no member to lead until the last leader has
// written them again.
//
// Invariant (L3, L8): the last leader's lease counts from when its key was last seen, or from the start of this agent.
#pragma once

#include <optional>
#include <set>
#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class EtcdTracker {
 public:
  // Call these three in this order, in every step that has keys.
  void note_ttl(const Step& step, Duration previous);
  bool detect_reset(const Step& step);
  void observe(const Step& step);
  // This member or another one has seen a reset. An agent that was restarted since then learns it from the others.
  [[nodiscard]] bool doubted(const Step& step) const;
  // When the current term was first seen.
  [[nodiscard]] BootTime term_seen_at(const Step& step) const;
  // The longest ttl that a lease may still have.
  [[nodiscard]] Duration longest_ttl(const Step& step) const;
  [[nodiscard]] BootTime last_lease_end(const Step& step) const;
  // That member's response to a probe that was sent after the leader key disappeared, or null.
  [[nodiscard]] const Peer* response_without_leader(const Step& step, const std::string& name) const;
  // The leader of the current term has published a switchover that has neither ended nor expired.
  [[nodiscard]] bool switchover_open(const Step& step) const;
  // Whether voters must still give the primary time to reacquire a key that vanished before its lease expired (L7).
  // Safety does not depend on this wait.
  bool awaits_reacquisition(Step& step) const;
  // Stores the nonce of a timeline that arrived by streaming. Returns true if it is being written.
  bool mark_streamed_timeline(Step& step) const;

  // The revision at which a reset was detected, until the leader has rewritten the keys.
  [[nodiscard]] std::optional<model::Revision> reset_at() const { return reset_at_; }
  [[nodiscard]] BootTime reset_since() const { return reset_since_; }
  // The keys before a reset: only sync, term, timelines and initialize.
  [[nodiscard]] const model::ClusterView& last_known() const { return last_known_; }
  [[nodiscard]] const std::set<std::string>& members_ever_seen() const { return members_; }
  void forget_term() { last_known_.term.reset(); }

  // When the leader key last existed, or may have existed.
  [[nodiscard]] BootTime leader_seen_at() const { return leader_seen_at_; }
  [[nodiscard]] bool has_seen_leader() const { return has_seen_leader_; }  // since this agent started
  [[nodiscard]] bool has_replicated() const { return has_replicated_; }    // as the primary or a standby, since then
  [[nodiscard]] BootTime beat_seen_at() const { return beat_.at; }
  [[nodiscard]] BootTime failover_seen_at() const { return failover_.at; }
  [[nodiscard]] BootTime switchover_seen_at() const { return switchover_.at; }
  // Intervals that count from the beginning of a term begin again for each Patroni leader.
  void restart_term_clock(BootTime now) { term_.at = now; }

 private:
  // A revision or a term, and when it was first seen.
  struct FirstSeen {
    int64_t value = 0;
    BootTime at{};
    void note(int64_t current, BootTime now) {
      if (current != value) *this = {current, now};
    }
  };

  void remember_keys(const model::ClusterView& keys);
  [[nodiscard]] bool keys_were_rewritten(const Step& step, model::Revision reset) const;

  std::optional<uint64_t> cluster_id_;
  uint64_t raft_term_ = 0;
  model::Revision revision_ = 0;
  model::ClusterView last_known_;
  std::set<std::string> members_;
  std::optional<model::Revision> reset_at_;
  BootTime reset_since_{};
  uint32_t unknown_timeline_ = 0;  // a local one that etcd certainly has no record of
  BootTime leader_seen_at_{};
  bool has_seen_leader_ = false;
  bool has_replicated_ = false;
  std::optional<BootTime> leaderless_since_;
  Duration longer_ttl_{};  // leases with this earlier ttl can exist until longer_ttl_until_
  BootTime longer_ttl_until_{};
  FirstSeen term_{-1, {}};
  FirstSeen switchover_;
  FirstSeen failover_;
  FirstSeen beat_;  // while there was a leader
};

}  // namespace pgdba::ha
