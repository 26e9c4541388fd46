// A planned switchover or restart on the primary, up to the stop of its server. handover.h continues from there.
//
// The order is: checks, a checkpoint while clients are still served, the publication of the record, the poolers' drain,
// the fast stop. Open transactions cancel a switchover, unless the agent is shutting down or the request has
// terminate_clients. A restart publishes a record from this member to itself, which is never offered to a candidate.
//
// Invariant (S3): for a requested switchover, the server is stopped only if the stop fits into the time that poolers
// hold their clients. An agent cancels a record that a previous agent has published.
//
// Invariant: an agent that shuts down chooses a member with a known obstacle only if there is no other candidate.
#pragma once

#include <optional>
#include <set>
#include <string>

#include "ha/step/step.h"
#include "ha/switchover/candidate_choice.h"

namespace pgdba::ha {

class FailoverRequest;
class FailsafeLeader;
class LockOffer;
class Primary;
class Requests;
class Tenure;

class Switchover {
 public:
  Switchover(const FailsafeLeader& failsafe, const Requests& requests, Tenure& tenure, FailoverRequest& request,
             LockOffer& offer, Primary& primary)
      : failsafe_(failsafe),
        requests_(requests),
        tenure_(tenure),
        request_(request),
        offer_(offer),
        primary_(primary) {}

  // Called in each step of a running primary. Returns true if a switchover takes the place of its routine.
  bool proceed(Step& step);
  // Stops the primary for a requested restart, while poolers hold their clients. Returns true while it does.
  bool restart_in_place(Step& step);
  // Lets the poolers continue once the restarted primary admits clients.
  void finish_restart(Step& step);

 private:
  CandidateChoice::Result choose(Step& step, const std::string& wanted);
  bool begin_on_request(Step& step);
  bool begin_for_shutdown(Step& step);
  void publish(Step& step, const std::string& candidate, bool requested);
  [[nodiscard]] std::optional<std::string> undrained_pooler(const Step& step, bool grace_over) const;
  bool drain(Step& step, const model::Switchover& record);

  const FailsafeLeader& failsafe_;
  const Requests& requests_;
  Tenure& tenure_;
  FailoverRequest& request_;
  LockOffer& offer_;
  Primary& primary_;

  CandidateChoice choice_;
  BootTime published_at_{};
  Duration grace_{};  // for open transactions
  bool terminate_clients_ = false;
  std::set<std::string> poolers_;  // registered at the publication
};

}  // namespace pgdba::ha
