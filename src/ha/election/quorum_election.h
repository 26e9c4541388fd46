// The takeover by a frozen voter in a synchronous mode.
//
// Invariant (W1, W5): the candidate needs q + 1 active promises of this term, with q from the `sync` that it compares,
// and consumes them in its transaction. It is not behind any of them (W8).
#pragma once

#include <map>
#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class Acquisition;
class EtcdTracker;
class FailoverRequest;
class LeaderWatch;
class LocalServer;
class Voter;

class QuorumElection {
 public:
  QuorumElection(const EtcdTracker& etcd, LocalServer& server, const LeaderWatch& leader_watch, Voter& voter,
                 const FailoverRequest& request, Acquisition& acquisition)
      : etcd_(etcd),
        server_(server),
        leader_watch_(leader_watch),
        voter_(voter),
        request_(request),
        acquisition_(acquisition) {}

  // `mine` is this member's active promise.
  void take_over(Step& step, const model::Keyed<model::Promise>& mine);

 private:
  using Promises = std::map<std::string, const model::Keyed<model::Promise>*>;

  bool has_turn(Step& step, const model::Keyed<model::Promise>& mine, const Promises& counted);
  void fetch_missing_wal(Step& step, const std::string& ahead, const model::Keyed<model::Promise>& mine);

  const EtcdTracker& etcd_;
  LocalServer& server_;
  const LeaderWatch& leader_watch_;
  Voter& voter_;
  const FailoverRequest& request_;
  Acquisition& acquisition_;
};

}  // namespace pgdba::ha
