// Takes the lock back when its key has vanished while the primary is running. A stalled etcd leader can revoke renewed
// leases (before 3.4.31 and 3.5.13), and operators delete keys. Stopping the primary would be a needless outage.
//
// Invariant (L7): the lock is taken back only if no other member has held it meanwhile. The transaction requires that
// the key is absent, and that `sync` and pgdba/term are unchanged. It rewrites the term, so that another member's
// acquisition that is still in flight fails (W2).
//
// Invariant (L3): it gives up one renewal before the deadline, because in asynchronous mode other members count the
// lease from when they last saw the key. A paused primary has no deadline, so only the first invariant applies to it.
#pragma once

#include "ha/step/step.h"

namespace pgdba::ha {

class Acquisition;
class EtcdTracker;
class FailsafeLeader;
class LeaderLock;
class ReplicaLease;

class Reacquisition {
 public:
  Reacquisition(const EtcdTracker& etcd, LeaderLock& lock, const ReplicaLease& replica_lease,
                const FailsafeLeader& failsafe, Acquisition& acquisition)
      : etcd_(etcd), lock_(lock), replica_lease_(replica_lease), failsafe_(failsafe), acquisition_(acquisition) {}

  void completed(const Step& step, const Finished& finished);
  // For a lock that has vanished. `serves`: the primary is running and is not being stopped. Returns true if nothing
  // else is to be decided in this step.
  bool attempt(Step& step, bool serves, bool may_write);
  // Without the lock, the end of the pause would stop the primary and start an election.
  void attempt_in_pause(Step& step);

 private:
  [[nodiscard]] bool is_allowed(const Step& step) const;

  const EtcdTracker& etcd_;
  LeaderLock& lock_;
  const ReplicaLease& replica_lease_;
  const FailsafeLeader& failsafe_;
  Acquisition& acquisition_;
};

}  // namespace pgdba::ha
