// The lock holder after its primary has died. It hands the lock to a member that has all of its WAL, else lets the
// voters elect, and else restarts in place. A handover is as safe as crash recovery, and faster.
//
// Invariant: nothing is handed over or restarted before every process of the dead postmaster has exited (G1). The
// candidate of a handover has flushed the end of the local WAL (H1).
//
// Invariant (H4): the server restarts in place only if no voter is ahead of it, and never after a WAL-related PANIC.
#pragma once

#include "ha/step/step.h"

namespace pgdba::ha {

class EtcdTracker;
class LeaderLock;
class LocalServer;
class LockOffer;
class Promotion;
class ReplicaLease;
class Tenure;

class CrashHandler {
 public:
  CrashHandler(const EtcdTracker& etcd, const LeaderLock& lock, const LocalServer& server, Tenure& tenure,
               ReplicaLease& replica_lease, LockOffer& offer, Promotion& promotion)
      : etcd_(etcd),
        lock_(lock),
        server_(server),
        tenure_(tenure),
        replica_lease_(replica_lease),
        offer_(offer),
        promotion_(promotion) {}

  // `report_pending`: the member key that reports the crash has not been written yet.
  void handle(Step& step, bool report_pending);

 private:
  bool await_end_of_wal(Step& step) const;
  bool hand_over(Step& step);
  void request_election(Step& step);
  void restart_in_place(Step& step);

  const EtcdTracker& etcd_;
  const LeaderLock& lock_;
  const LocalServer& server_;
  Tenure& tenure_;
  ReplicaLease& replica_lease_;
  LockOffer& offer_;
  Promotion& promotion_;

  BootTime crashed_at_{};
  BootTime election_requested_at_{};
};

}  // namespace pgdba::ha
