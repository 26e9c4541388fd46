// The leader's side of the replica lease: heartbeats, the deadline that the grants allow, and the timeout in etcd.
// support.h enforces Q4 and Q6.
//
// Invariant: voters and poolers use only the timeout in pgdba/term. Only the leader changes it, and every takeover
// compares that key. So the leader knows each timeout under which it can be replaced.
//
// Invariant: heartbeats outlast etcd's lease only while the primary can serve. Otherwise a leader that cannot reach
// etcd to release its lock would prevent an election indefinitely.
//
// Invariant: in strict mode with q = 0, a new leader that admits no clients waits 2 * ttl for its first support, so
// that it can be replaced. A pause or a replica_lease_obstacle() clears the timeout regardless.
#pragma once

#include <optional>

#include "ha/lock/support.h"
#include "ha/step/step.h"

namespace pgdba::ha {

class LeaderLock;

// Zero if the configuration does not allow the replica lease.
Duration configured_failure_timeout(const Step& step);

class ReplicaLease {
 public:
  struct Primary {
    bool may_write = false;
    bool crashed = false;
    bool leaving = false;         // it is being stopped, or its disk hangs
    bool sync_uncertain = false;  // a write of `sync` may still be applied (Y4)
  };

  explicit ReplicaLease(const LeaderLock& lock) : lock_(lock) {}

  void completed(const Step& step, const Finished& finished);
  // The deadline of the lock according to etcd and the grants. FailsafeLeader::lock_deadline() extends it further.
  [[nodiscard]] std::optional<BootTime> deadline() const;
  // See Core::Status. `configured` is the setting failure_timeout; `by_consent` is the deadline of failsafe mode.
  [[nodiscard]] std::optional<BootTime> supported_until(BootTime now, Duration configured, BootTime by_consent) const;
  // Counts the grants and sends the heartbeats that are due.
  void renew(Step& step, const Primary& primary);
  // Lets the voters elect without waiting for their grants to expire.
  void release_grants(Step& step);
  // Writes the timeout that should apply into pgdba/term.
  void publish_timeout(Step& step, bool may_write);

  void begin_tenure() { tenure_ = {}; }
  void inherit() { tenure_.inherited_writes = true; }
  [[nodiscard]] const Support& support() const { return tenure_.support; }
  [[nodiscard]] bool in_effect() const { return support().shortest_timeout() > Duration{}; }
  void note_sync_write(ActionId write, const model::SyncState& value) { tenure_.support.sync.propose(write, value); }

 private:
  struct PerTenure {
    Support support;
    BootTime next_heartbeat{};
    BootTime deadline{};
    // When each condition last held.
    BootTime serving_at{};
    BootTime supported_at{};
    BootTime unobstructed_at{};
    bool inherited_writes = false;  // a previous agent's write of `sync` can still be applied (Y4)
  };

  void send_heartbeats(Step& step, const Primary& primary);
  void broadcast(Step& step, Duration timeout) const;
  [[nodiscard]] BootTime stops_waiting_for_support(const Step& step, Duration timeout) const;

  const LeaderLock& lock_;

  PerTenure tenure_;
};

}  // namespace pgdba::ha
