#include "ha/etcd/etcd_tracker.h"

#include <algorithm>

#include "ha/step/timelines.h"
#include "ha/waits.h"

namespace pgdba::ha {

void EtcdTracker::note_ttl(const Step& step, Duration previous) {
  if (step.budgets.ttl >= previous) return;
  longer_ttl_ = step.now < longer_ttl_until_ ? std::max(previous, longer_ttl_) : previous;
  longer_ttl_until_ = step.now + 2 * longer_ttl_;
}

bool EtcdTracker::detect_reset(const Step& step) {
  if (!step.rules.w13_etcd_reset) return false;
  const model::ClusterView& keys = step.keys();
  const bool replaced =
      (cluster_id_ && *cluster_id_ != keys.cluster_id) || keys.revision < revision_ || keys.raft_term < raft_term_;
  // By `patronictl remove` or `etcdctl del --prefix`.
  const bool emptied = !reset_at_ && last_known_.initialize && last_known_.term && !keys.initialize && !keys.term;
  if (!replaced && !emptied) return false;
  reset_at_ = keys.revision;
  reset_since_ = step.now;
  return true;
}

void EtcdTracker::observe(const Step& step) {
  const model::ClusterView& keys = step.keys();
  remember_keys(keys);
  const auto& local = step.pg().timeline_starts;
  if (!local.empty() && keys.as_of > step.pg().measured_at && !keys.timelines.contains(local.rbegin()->first)) {
    unknown_timeline_ = local.rbegin()->first;
  }
  term_.note(step.current_term(), step.now);
  // An agent that starts after the leader key has disappeared does not know when that happened (L8).
  const bool unknown =
      leader_seen_at_ == BootTime{} && (keys.term || !step.no_cluster()) && step.rules.l8_lease_of_before;
  if (keys.leader || unknown) leader_seen_at_ = step.now;
  if (keys.leader) has_seen_leader_ = true;
  if (step.is_primary() || (step.running() && !step.answers().streaming_from.empty())) has_replicated_ = true;
  leaderless_since_ = keys.leader ? std::nullopt : std::optional(leaderless_since_.value_or(step.now));
  if (keys.leader && keys.beat) beat_.note(keys.beat->mod, step.now);
  if (keys.failover) failover_.note(keys.failover->mod, step.now);
  if (keys.switchover) switchover_.note(keys.switchover->mod, step.now);
  if (reset_at_ && keys_were_rewritten(step, *reset_at_)) reset_at_.reset();
}

void EtcdTracker::remember_keys(const model::ClusterView& keys) {
  const bool newer_term = keys.term && (!last_known_.term || keys.term->value.term >= last_known_.term->value.term);
  if (!reset_at_ && newer_term && revision_ != keys.revision) {
    last_known_.term = keys.term;
    last_known_.sync = keys.sync;
    if (last_known_.timelines != keys.timelines) last_known_.timelines = keys.timelines;
    last_known_.initialize = keys.initialize;
    for (const auto& [name, member] : keys.members) members_.insert(name);
  }
  cluster_id_ = keys.cluster_id;
  raft_term_ = keys.raft_term;
  revision_ = keys.revision;
}

bool EtcdTracker::keys_were_rewritten(const Step& step, model::Revision reset) const {
  const model::ClusterView& keys = step.keys();
  if (!keys.leader) {  // the leader may have lost or released the lock since
    return keys.term && keys.term->mod > reset && keys.term->value.term >= step.newest_term() && keys.sync &&
           keys.sync->mod > reset;
  }
  const model::Revision rewritten = keys.sync ? keys.sync->mod : step.sync_wanted() ? 0 : keys.leader->mod;
  if (keys.leader->mod > reset && rewritten > reset) return true;
  // A leader that has not noticed the reset responds to this member's key by rewriting `sync`. Its next beat then
  // confirms its lock in this etcd.
  const auto own = keys.members.find(step.self.name);
  if (own == keys.members.end() || !own->second.value.etcd_reset || own->second.mod <= reset) return false;
  const model::Revision beaten = keys.beat ? keys.beat->mod : 0;
  return (!keys.sync || rewritten > own->second.mod) && beaten > std::max(rewritten, own->second.mod);
}

bool EtcdTracker::doubted(const Step& step) const {
  if (reset_at_) return true;
  return step.rules.w13_etcd_reset &&
         std::ranges::any_of(step.keys().members, [](const auto& each) { return each.second.value.etcd_reset; });
}

BootTime EtcdTracker::term_seen_at(const Step& step) const {
  return term_.value == step.current_term() ? term_.at : step.now;
}

Duration EtcdTracker::longest_ttl(const Step& step) const {
  return step.now < longer_ttl_until_ ? std::max(step.budgets.ttl, longer_ttl_) : step.budgets.ttl;
}

BootTime EtcdTracker::last_lease_end(const Step& step) const {
  return leader_seen_at_ + longest_ttl(step);
}

const Peer* EtcdTracker::response_without_leader(const Step& step, const std::string& name) const {
  const Peer* peer = step.peer(name);
  return peer != nullptr && peer->asked_at > leader_seen_at_ ? peer : nullptr;
}

bool EtcdTracker::switchover_open(const Step& step) const {
  if (!step.keys().switchover || !step.keys().leader || !step.keys().term) return false;
  const model::Switchover& record = step.keys().switchover->value;
  if (record.state != model::Switchover::State::draining && record.state != model::Switchover::State::stopped)
    return false;
  if (record.from != step.leader_name() || record.term != step.current_term()) return false;
  return step.now < switchover_.at + std::chrono::milliseconds(record.hold_ms);
}

bool EtcdTracker::awaits_reacquisition(Step& step) const {
  if (!leaderless_since_ || beat_.value == 0 || step.lock_was_released()) return false;
  // A lease expires a whole ttl after its last renewal, so this never delays the election that follows an expiry.
  return step.waits_until(std::min(*leaderless_since_ + waits::kLeaderTakesBack, beat_.at + step.budgets.ttl * 2 / 3));
}

// A standby can receive the next timeline before its agent has read the new term, and then has no nonce for it. Every
// timeline is recorded before its first WAL record is written, and no number is used twice. So the streamed timeline is
// the recorded one, unless etcd has lost a record. In that case an agent has seen the reset or an unknown timeline.
bool EtcdTracker::mark_streamed_timeline(Step& step) const {
  if (step.pg().timeline_starts.empty() || !step.local_ready() || reset_at_) return false;
  const uint32_t newest = step.pg().timeline_starts.rbegin()->first;
  const model::TimelineRecord* record = timeline_record(step, newest);
  if (record == nullptr || step.pg().timeline_nonces.contains(newest) || unknown_timeline_ == newest) return false;
  if (record->node == step.self.name) return false;  // this member would have stored the nonce of its own timeline
  for (const auto& [name, member] : step.keys().members) {
    if (member.value.etcd_reset) return false;
  }
  for (const auto& [timeline, nonce] : step.pg().timeline_nonces) {
    const model::TimelineRecord* known = timeline_record(step, timeline);
    if (known == nullptr || known->nonce != nonce) return false;
  }
  step.emit(RecordTimeline{newest, record->nonce}, "the timeline was streamed before it was recorded");
  return true;
}

}  // namespace pgdba::ha
