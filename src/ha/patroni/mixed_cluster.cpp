#include "ha/patroni/mixed_cluster.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "ha/etcd/etcd_tracker.h"
#include "ha/step/keys.h"
#include "ha/step/timelines.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;
using model::Role;
using model::TermRecord;

// A lock confirmation has a count of at least 1. The term key itself cannot carry the mark: poolers recognize a Patroni
// leader by a lock that is newer than that key.
static bool term_marked_as_ended(const model::ClusterView& keys) {
  return keys.term && keys.beat && keys.beat->value == model::Beat{} && keys.beat->mod > keys.term->mod;
}

void release_to_patroni(Step& step, const Compare& lock_held, BootTime offered_at) {
  model::Switchover offer = step.keys().switchover->value;
  step.probe(offer.to, 50ms);
  const Peer* peer = step.peer(offer.to);
  if (peer == nullptr || peer->asked_at < offered_at) return;
  if (!peer->may_lead || (peer->reported_lsn < offer.shutdown_lsn && step.rules.m3_shutdown_record)) return;
  // Patroni accepts a candidate outside the sync set only in a manual failover, which names no leader.
  const bool listed = !step.sync_active() || step.in_sync_set(offer.to);
  const model::FailoverRequest request{listed ? step.self.name : "", offer.to, std::nullopt};
  offer.state = model::Switchover::State::done;
  Txn txn;
  txn.compares = {lock_held, unchanged(KeyKind::switchover, step.keys().switchover)};  // S1
  txn.puts = {put(KeyKind::switchover, offer), put(KeyKind::failover, request), put(KeyKind::beat, model::Beat{}),
              put(KeyKind::released, model::Released{step.newest_term(), step.self.name})};
  txn.deletes = {key_of(KeyKind::leader)};
  step.emit(std::move(txn), fmt::format("{} runs Patroni and has received all WAL", offer.to), TxnFor::release);
}

// Detects a Patroni leader that no pgdba member has seen.
bool MixedCluster::keys_outdate_term(const Step& step) const {
  const model::ClusterView& keys = step.keys();
  if (!keys.term) return keys.timelines.empty() && !step.no_cluster() && !etcd_.doubted(step);
  if (term_marked_as_ended(keys)) return true;
  if (keys.leader || etcd_.doubted(step)) return false;
  const TermRecord& term = keys.term->value;
  const bool other_sync = step.sync_active() && keys.sync->mod > keys.term->mod && step.sync().leader != term.leader;
  if (other_sync && step.rules.w6_takeover_writes_sync) return true;
  if (!keys.history || keys.history->value.empty() || keys.history->mod < keys.term->mod) return false;
  const uint32_t timeline = keys.history->value.back().timeline + 1;
  return timeline > term.timeline && !keys.timelines.contains(timeline) && !step.of_remote_primary();
}

bool MixedCluster::observe(const Step& step, bool owns_lock) {
  const model::ClusterView& keys = step.keys();
  const bool has_patroni =
      std::ranges::any_of(keys.members, [](const auto& m) { return !m.second.value.runs_pgdba(); });
  const model::Revision term_revision = keys.term ? keys.term->mod : 0;
  if (ended_term_ != term_revision || step.no_cluster()) ended_term_.reset();
  // A pgdba leader can acquire the lock before it has replaced the member key that Patroni left.
  const bool patroni_leads = step.runs_patroni(step.leader_name()) && keys.leader->mod != term_revision;
  if (!step.no_cluster() && (keys.leader ? patroni_leads : has_patroni)) ended_term_ = term_revision;
  termless_ = !owns_lock && (ended_term_ || keys_outdate_term(step)) && (step.rules.m1_term_ends || patroni_leads);
  if (termless_ && !etcd_.reset_at()) etcd_.forget_term();  // W13 must not restore it

  const bool new_leader = keys.leader && termless_ && keys.leader->create != leader_created_;
  if (new_leader) etcd_.restart_term_clock(step.now);
  if (keys.leader) {
    note_timeline(step, patroni_leads);
    leader_ = step.leader_name();
    leader_created_ = keys.leader->create;
  }
  if (std::exchange(members_revision_, keys.revision) == keys.revision) return new_leader;
  if (keys.leader) members_.clear();
  if (!has_patroni && !termless_) return new_leader;
  for (const auto& [name, member] : keys.members) members_.insert_or_assign(name, member);
  return new_leader;
}

void MixedCluster::note_timeline(const Step& step, bool patroni_leads) {
  if (!patroni_leads || step.of_remote_primary()) return patroni_timeline_.reset();
  if (!patroni_timeline_ || step.keys().leader->create != leader_created_) patroni_timeline_ = 0;
  const model::Member& leader = *step.member(step.leader_name());
  if (leader.role == Role::primary) patroni_timeline_ = std::max(*patroni_timeline_, leader.timeline);
}

void MixedCluster::mark_term_as_ended(Step& step) const {
  if (!termless_ || !step.keys().term || term_marked_as_ended(step.keys()) || !step.dcs_ready()) return;
  step.emit(Txn{{unchanged(KeyKind::term, step.keys().term)}, {put(KeyKind::beat, model::Beat{})}, {}},
            fmt::format("term {} has ended: Patroni holds the leader lock or can acquire it", step.current_term()));
}

void MixedCluster::succeed_patroni(const Step& step, Txn& txn, TermRecord& term) const {
  term.from = leader_;
  term.failure_timeout = {};
  if (!step.running() || term.cause == kStandbyTerm || step.keys().timelines.contains(step.answers().timeline)) return;
  const Key key = timeline_key(step.answers().timeline);
  if (std::ranges::count(txn.puts, key, &Write::key) > 0) return;
  txn.puts.emplace_back(key, model::TimelineRecord{term.term++, "", local_mark(step, step.answers().timeline), 0, {}},
                        0);
}

}  // namespace pgdba::ha
