// The shutdown of the agent. A leader hands over the lock first, and a standby leaves the sync set.
//
// Invariant (G1): the lock of a former primary is released only after all its processes have exited, or it has written
// its shutdown record.
//
// Invariant: a primary that is slow, or refuses the agent, is first stopped in fast mode, so that it sends all its WAL.
//
// Invariant: a shutdown ends within the limits of shutdown_deadline.h. In a pause, it leaves PostgreSQL running.
#pragma once

#include "ha/member/shutdown_deadline.h"
#include "ha/step/step.h"

namespace pgdba::ha {

class Handover;
class LeaderLock;
class LockOffer;
class Requests;
class StandbyStreams;
class Switchover;
class Tenure;

class Shutdown {
 public:
  Shutdown(LeaderLock& lock, const Requests& requests, Tenure& tenure, LockOffer& offer, StandbyStreams& streams,
           Switchover& switchover, Handover& handover)
      : lock_(lock),
        requests_(requests),
        tenure_(tenure),
        offer_(offer),
        streams_(streams),
        switchover_(switchover),
        handover_(handover) {}

  void exit_in_pause(Step& step) const;
  void observe(const Step& step);
  // Replaces the fence and every duty, because it stops PostgreSQL in any case.
  void finish_overdue(Step& step);
  void proceed(Step& step, bool in_failsafe_mode);

  [[nodiscard]] bool overdue(BootTime now) const { return deadline_.overdue(now); }

 private:
  void stop_leader(Step& step);
  void stop_unobserved_leader(Step& step);
  void stop_standby(Step& step);

  LeaderLock& lock_;
  const Requests& requests_;
  Tenure& tenure_;
  LockOffer& offer_;
  StandbyStreams& streams_;
  Switchover& switchover_;
  Handover& handover_;

  ShutdownDeadline deadline_;
};

}  // namespace pgdba::ha
