// The lock holder in a standby term. It replicates from the remote primary, and the other members follow it.
//
// Invariant: it keeps the lock only while it has data, or is copying it from the remote primary. It refuses a
// reinitialization that would discard unsaved WAL (C4).
//
// Invariant (C9): its server accepts no writes. One that was promoted outside pgdba is stopped.
//
// Invariant: a running standby leader resigns for a switchover only when a candidate is within maximum_lag_on_failover
// of its position at the request. The remote primary may have removed the WAL that the candidate lacks.
// A manual failover and a cluster with a WAL archive accept any lag.
#pragma once

#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class ClusterKeys;
class ClusterPromotion;
class FailoverRequest;
class LocalServer;
class RemoteFollower;
class RemotePrimary;
class Requests;
class SlotKeeper;
class StandbyTerm;

class StandbyLeader {
 public:
  StandbyLeader(LocalServer& server, Requests& requests, const FailoverRequest& request, SlotKeeper& slots,
                ClusterKeys& cluster_keys, RemotePrimary& remote, StandbyTerm& standby_term, RemoteFollower& follower,
                ClusterPromotion& promotion)
      : server_(server),
        requests_(requests),
        request_(request),
        slots_(slots),
        cluster_keys_(cluster_keys),
        remote_(remote),
        standby_term_(standby_term),
        follower_(follower),
        promotion_(promotion) {}

  void lead(Step& step);

 private:
  struct CatchUp {
    model::Revision request = 0;
    Lsn target;
    BootTime deadline{};
  };

  void switch_over(Step& step);
  bool has_caught_up(Step& step, const std::string& name) const;

  LocalServer& server_;
  Requests& requests_;
  const FailoverRequest& request_;
  SlotKeeper& slots_;
  ClusterKeys& cluster_keys_;
  RemotePrimary& remote_;
  StandbyTerm& standby_term_;
  RemoteFollower& follower_;
  ClusterPromotion& promotion_;

  CatchUp catch_up_;
};

}  // namespace pgdba::ha
