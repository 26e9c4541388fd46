#include "ha/replica/leader_history.h"

#include <algorithm>

#include "ha/etcd/etcd_tracker.h"
#include "ha/member/local_server.h"
#include "ha/step/timelines.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::Role;

const UpstreamHistory* response_of_leader(const Step& step) {
  const UpstreamHistory* response = upstream(step);
  return response != nullptr && response->from == step.leader_name() &&
                 (!response->in_recovery || step.led_by_standby())
             ? response
             : nullptr;
}

const UpstreamHistory* LeaderHistory::current(const Step& step) const {
  const UpstreamHistory* response = response_of_leader(step);
  const bool of_term = response != nullptr && (response->term == 0 || response->term == step.current_term());
  return of_term && response->asked_at >= etcd_.term_seen_at(step) ? response : nullptr;
}

// A connection is useless before the leader has left recovery, which a pgdba member reports in its key.
void LeaderHistory::request(Step& step) {
  const model::Member& leader = step.keys().members.at(step.leader_name()).value;
  const bool promoted = !leader.runs_pgdba() || (leader.role == Role::primary && leader.term >= step.current_term());
  const Duration interval = promoted && !step.led_by_standby() ? 50ms : 500ms;
  if (step.waits_until(std::max(asked_at_, promoted ? BootTime{} : etcd_.term_seen_at(step)) + interval) ||
      step.under_way<FetchHistory>())
    return;
  asked_at_ = step.now;
  step.emit(FetchHistory{step.leader_name(), leader.conn_url}, "the leader's timeline and history");
  step.wake(step.now + interval);
}

void LeaderHistory::request_segment(Step& step, Lsn next) {
  step.wake(step.now + waits::kRetry);
  if (step.under_way<FetchHistory>() || step.now < asked_at_ + waits::kRetry) return;
  asked_at_ = step.now;
  step.emit(FetchHistory{step.leader_name(), step.member(step.leader_name())->conn_url, next},
            "checking whether the leader still has the required WAL");
}

// An acquisition lists its predecessor by name, whatever a PANIC has left of its data. Being listed therefore proves
// nothing until the member has streamed again what it may have acknowledged (H4).
bool LeaderHistory::caught_up(Step& step) {
  if (!step.rules.h4_not_behind_voters) return true;
  if (target_.started != server_.started_since() || target_.term != step.current_term()) {
    if (!step.keys().leader) return false;
    const UpstreamHistory* response = current(step);
    if (response == nullptr || response->in_recovery || response->asked_at < server_.started_since()) {
      request(step);
      return false;
    }
    target_ = {server_.started_since(), step.current_term(), response->flush_lsn};
  }
  return step.running() && step.answers().flush_lsn >= target_.end;
}

}  // namespace pgdba::ha
