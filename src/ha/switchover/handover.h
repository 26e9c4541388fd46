// The transfer of the lock after a planned stop of the primary. If the candidate does not take the lock, the old leader
// starts its server again, or releases the lock if its agent is shutting down.
//
// Invariant (H1): the candidate takes the lock only once it has flushed the shutdown record.
//
// Invariant (W9): data with the novote marker is confirmed by a planned offer only if it contains the shutdown record
// on the leader's timeline.
//
// Invariant (H4): after a WAL-related PANIC, the local end of WAL is offered to no member.
#pragma once

#include <string>

#include "ha/election/acquisition.h"
#include "ha/election/eligibility.h"
#include "ha/step/step.h"

namespace pgdba::ha {

class EtcdTracker;
class LeaderLock;
class LocalServer;
class LockOffer;
class Promotion;
class Requests;
class StandbyStreams;

// On the candidate: takes the lock that the stopped leader has offered.
void accept_offer(Step& step, const Eligibility& eligibility, Acquisition& acquisition);

class Handover {
 public:
  Handover(const EtcdTracker& etcd, const LeaderLock& lock, LocalServer& server, const Requests& requests,
           const StandbyStreams& streams, LockOffer& offer, Promotion& promotion)
      : etcd_(etcd),
        lock_(lock),
        server_(server),
        requests_(requests),
        streams_(streams),
        offer_(offer),
        promotion_(promotion) {}

  // On the old leader, once its server has written the shutdown record.
  void pass_lock(Step& step);
  // Kills a former primary that is still archiving if other members need this one. The agent archives the rest.
  void end_archiving_if_needed(Step& step) const;

 private:
  void give_up(Step& step, const std::string& why) const;
  bool make_offer(Step& step);

  const EtcdTracker& etcd_;
  const LeaderLock& lock_;
  LocalServer& server_;
  const Requests& requests_;
  const StandbyStreams& streams_;
  LockOffer& offer_;
  Promotion& promotion_;
};

}  // namespace pgdba::ha
