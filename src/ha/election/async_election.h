// The election in asynchronous mode. As in Patroni, the most advanced reachable member takes the free lock.
//
// Invariant (L3): a missing key counts as expired only if it was released, its owner's agent reports that it runs no
// primary, or ttl has passed since the key was last seen. last_primary.h enforces L9.
//
// Invariant (Q7): no election starts while former voters may still support the primary.
#pragma once

#include "ha/step/step.h"

namespace pgdba::ha {

class Acquisition;
class Eligibility;
class EtcdTracker;
class FailoverRequest;
class LastPrimary;
class LeaderWatch;
class LocalServer;

class AsyncElection {
 public:
  AsyncElection(const EtcdTracker& etcd, const LocalServer& server, const Eligibility& eligibility,
                const LeaderWatch& leader_watch, LastPrimary& last_primary, const FailoverRequest& request,
                Acquisition& acquisition)
      : etcd_(etcd),
        server_(server),
        eligibility_(eligibility),
        leader_watch_(leader_watch),
        last_primary_(last_primary),
        request_(request),
        acquisition_(acquisition) {}

  // With voters, this runs only if rule L3 is off.
  void compete(Step& step);
  // In the leader-only state, other members compete only if the last leader has returned with older data (H6).
  bool replaces_last_leader(Step& step) const;

 private:
  bool is_ready(Step& step) const;
  bool lock_has_expired(Step& step) const;
  bool has_recorded_wal(Step& step, bool of_all_replicas) const;
  bool is_best_member(Step& step, bool requested) const;

  const EtcdTracker& etcd_;
  const LocalServer& server_;
  const Eligibility& eligibility_;
  const LeaderWatch& leader_watch_;
  LastPrimary& last_primary_;
  const FailoverRequest& request_;
  Acquisition& acquisition_;
};

}  // namespace pgdba::ha
