// The operator's request in the `failover` key.
//
// Invariant: a request overrides preferences (lag, position in asynchronous mode, priority), but no safety rule. A
// request that cannot be carried out is removed, so it delays an election only for a limited time.
#pragma once

#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class EtcdTracker;

// The member that is requested while there is no leader; empty if there is none.
std::string requested_candidate(const Step& step);
// Makes an acquisition remove the request that it fulfills.
void consume_failover_request(const Step& step, Txn& txn);
void clear_failover_request(Step& step, const std::string& why);
// Removes the request, and publishes the reason for the REST API.
void refuse_failover_request(Step& step, const std::string& candidate, const std::string& refusal);

class FailoverRequest {
 public:
  explicit FailoverRequest(const EtcdTracker& etcd) : etcd_(etcd) {}

  // Without a leader: returns true if this member leaves the lock to the requested one.
  bool defers_to_candidate(Step& step) const;
  // On a member without the lock: refuses a request whose candidate has not taken the lock in time.
  void expire(Step& step) const;
  void note_attempt(const Step& step);
  // On the leader: returns true if there is a request to carry out now.
  bool is_due(Step& step) const;

 private:
  [[nodiscard]] std::string why_void(const Step& step) const;

  const EtcdTracker& etcd_;

  model::Revision attempted_ = 0;  // the last request for which a switchover began
  BootTime attempted_since_{};
};

}  // namespace pgdba::ha
