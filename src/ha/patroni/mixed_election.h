// The election of a leader while Patroni takes part. Patroni makes no promises, so positions are polled over REST.
//
// Invariant (M2): in a synchronous mode, a candidate acquires the lock only if quorum + 1 of the members named in
// `sync` have stopped streaming and are not ahead of it. The winner always begins a new timeline.
#pragma once

#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class Acquisition;
class Eligibility;
class EtcdTracker;
class FailoverRequest;
class LeaderWatch;
class LocalServer;
class MixedCluster;
class StandbyTerm;

class MixedElection {
 public:
  MixedElection(const EtcdTracker& etcd, const MixedCluster& mixed, LocalServer& server, const Eligibility& eligibility,
                const LeaderWatch& leader_watch, const FailoverRequest& request, Acquisition& acquisition,
                StandbyTerm& standby_term)
      : etcd_(etcd),
        mixed_(mixed),
        server_(server),
        eligibility_(eligibility),
        leader_watch_(leader_watch),
        request_(request),
        acquisition_(acquisition),
        standby_term_(standby_term) {}

  void compete(Step& step);

  void note_leader() { hidden_until_ = {}; }

 private:
  // The positions that the other members have reported, compared with the local one.
  struct Poll {
    int votes = 0;
    std::string ahead;      // the most advanced member that the candidate must not overtake
    std::string preferred;  // a member with the same position and a higher failover_priority
  };

  [[nodiscard]] std::string why_primary_may_run(const Step& step) const;
  [[nodiscard]] Poll poll_positions(const Step& step) const;
  [[nodiscard]] std::string why_not_healthiest(const Step& step, const Poll& poll) const;
  bool offer_position(Step& step);
  bool settle_position(Step& step, const Poll& poll) const;
  void take_lock(Step& step, bool requested);

  const EtcdTracker& etcd_;
  const MixedCluster& mixed_;
  LocalServer& server_;
  const Eligibility& eligibility_;
  const LeaderWatch& leader_watch_;
  const FailoverRequest& request_;
  Acquisition& acquisition_;
  StandbyTerm& standby_term_;

  BootTime hidden_until_{};  // PostgreSQL stays stopped, so that Patroni does not defer to its position
};

}  // namespace pgdba::ha
