#include "ha/election/failover_request.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "ha/etcd/etcd_tracker.h"
#include "ha/step/keys.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::KeyKind;

// A pgdba leader completes a switchover without releasing the lock. If it fails meanwhile, the request is void.
std::string requested_candidate(const Step& step) {
  if (step.keys().leader || !step.keys().failover) return {};
  const model::FailoverRequest& request = step.keys().failover->value;
  if (request.scheduled_at && *request.scheduled_at > step.view.wall + waits::kRetry) return {};
  return request.leader.empty() || step.termless() ? request.candidate : "";
}

void consume_failover_request(const Step& step, Txn& txn) {
  if (!step.failover_requested() || (!step.termless() && requested_candidate(step) != step.self.name)) return;
  txn.compares.push_back(unchanged(KeyKind::failover, step.keys().failover));
  txn.puts.push_back(put(KeyKind::failover, model::FailoverRequest{}));
}

void clear_failover_request(Step& step, const std::string& why) {
  if (!step.failover_requested() || !step.dcs_ready()) return;
  step.emit(
      Txn{{unchanged(KeyKind::failover, step.keys().failover)}, {put(KeyKind::failover, model::FailoverRequest{})}, {}},
      why);
}

void refuse_failover_request(Step& step, const std::string& candidate, const std::string& refusal) {
  model::Switchover refused;
  refused.state = model::Switchover::State::aborted;
  refused.refused = true;
  refused.from = step.self.name;
  refused.to = candidate;
  refused.term = step.newest_term();
  refused.reason = refusal;
  step.emit(
      Txn{{unchanged(KeyKind::failover, step.keys().failover), unchanged(KeyKind::switchover, step.keys().switchover)},
          {put(KeyKind::failover, model::FailoverRequest{}), put(KeyKind::switchover, refused)},
          {}},
      "switchover refused: " + refusal);
}

bool FailoverRequest::defers_to_candidate(Step& step) const {
  const std::string candidate = requested_candidate(step);
  if (candidate == step.self.name || !step.keys().members.contains(candidate)) return false;
  step.probe(candidate, 300ms);
  const Peer* peer = etcd_.response_without_leader(step, candidate);
  if (peer != nullptr && !(peer->running && peer->may_lead)) return false;
  step.say("no leader: {} was requested as the leader", candidate);
  return true;
}

void FailoverRequest::expire(Step& step) const {
  const std::string candidate = requested_candidate(step);
  if (candidate.empty() || !step.dcs_ready()) return;
  if (step.waits_until(std::max(etcd_.failover_seen_at(), etcd_.last_lease_end(step)) + waits::kRequestedCandidate))
    return;
  const char* why = step.sync_wanted() && step.sync_active()
                        ? " may lack acknowledged writes: start the missing members or, to accept the loss, run: pgdba "
                          "cluster recover"
                        : " did not acquire the leader lock; run: pgdba cluster status";
  refuse_failover_request(step, candidate, candidate + why);
}

void FailoverRequest::note_attempt(const Step& step) {
  if (std::exchange(attempted_, step.keys().failover->mod) != step.keys().failover->mod) attempted_since_ = step.now;
}

// Empty unless the request must be removed.
std::string FailoverRequest::why_void(const Step& step) const {
  const model::FailoverRequest& request = step.keys().failover->value;
  if (!request.leader.empty() && request.leader != step.self.name)
    return fmt::format("the request names {} as leader, but the leader is {}", request.leader, step.self.name);
  if (request.candidate == step.self.name) return "I am already the leader";
  const bool canceled = attempted_ == step.keys().failover->mod && step.keys().switchover &&
                        step.keys().switchover->value.state == model::Switchover::State::aborted;
  if (canceled && step.now >= attempted_since_ + waits::kSwitchoverBeginsAgain) return "the switchover was canceled";
  const bool overdue =
      request.scheduled_at && step.view.wall - *request.scheduled_at > waits::kScheduleOverdue + step.budgets.ttl;
  return overdue && !step.config().pause ? "the scheduled time is too far in the past" : "";
}

bool FailoverRequest::is_due(Step& step) const {
  if (!step.failover_requested() || !step.dcs_ready()) return false;
  if (const std::string why = why_void(step); !why.empty()) {
    clear_failover_request(step, why);
    return false;
  }
  if (const auto& scheduled = step.keys().failover->value.scheduled_at) {
    if (step.config().pause) return false;
    if (*scheduled > step.view.wall) {
      step.wake(step.now + std::min<Duration>(std::chrono::duration_cast<Duration>(*scheduled - step.view.wall), 1s));
      return false;
    }
  }
  // The candidates' lag must come from an observation that is newer than the request.
  if (step.pg().measured_at >= etcd_.failover_seen_at()) return true;
  step.observe(10ms);
  return false;
}

}  // namespace pgdba::ha
