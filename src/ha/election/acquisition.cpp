#include "ha/election/acquisition.h"

#include <fmt/format.h>

#include <algorithm>

#include "ha/etcd/disk_record.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/lock/failsafe_consent.h"
#include "ha/lock/leader_lock.h"
#include "ha/lock/replica_lease.h"
#include "ha/patroni/mixed_cluster.h"
#include "ha/step/keys.h"
#include "ha/step/timelines.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;
using model::SyncState;
using model::TermRecord;

Txn leader_and_sync_unchanged(const Step& step) {
  return {{unchanged(KeyKind::leader, step.keys().leader), unchanged(KeyKind::sync, step.keys().sync)}, {}, {}};
}

Txn leader_absent_and_sync_unchanged(const Step& step) {
  return {{absent(KeyKind::leader), unchanged(KeyKind::sync, step.keys().sync)}, {}, {}};
}

void create_cluster_keys(const Step& step, Txn& txn, const std::string& system_id) {
  txn.puts.push_back(put(KeyKind::initialize, system_id));
  if (!step.keys().config) txn.puts.push_back(put(KeyKind::config, PutBootstrapConfig{}));
}

std::optional<SyncState> current_sync(const Step& step) {
  return step.sync_active() ? std::optional(step.sync()) : std::nullopt;
}

SyncState sync_after(const Step& step, const std::string& old_leader) {
  SyncState next = step.keys().sync ? step.sync() : SyncState{};
  next.leader = step.self.name;
  if (!old_leader.empty()) next.standbys.insert(old_leader);
  next.standbys.erase(step.self.name);
  if (next.standbys.empty()) next.quorum = 0;
  return next;
}

std::string why_leader_is_gone(const Step& step) {
  const std::string leader = step.keys().term ? step.keys().term->value.leader : "";
  if (step.lock_was_released()) return leader + " released the leader lock";
  if (!step.keys().leader) return fmt::format("the lease of {} ended", leader);
  const auto own = step.keys().suspects.find(leader);
  if (own != step.keys().suspects.end() && own->second.value.term == step.current_term())
    return fmt::format("PostgreSQL of {} ended unexpectedly", leader);
  for (const auto& [name, suspicion] : step.keys().suspects) {
    if (suspicion.value.term == step.current_term() && suspicion.value.leader == leader)
      return fmt::format("{} was lost: {}", leader, suspicion.value.evidence);
  }
  return leader + " was lost";
}

std::optional<Acquisition::Acquired> Acquisition::completed(Step& step, const Finished& finished) {
  const TxnFor purpose = finished.action.purpose;
  if (finished.unanswered() && (purpose == TxnFor::acquire || purpose == TxnFor::move_lease)) unanswered_ = true;
  if (purpose != TxnFor::acquire) return std::nullopt;
  if (finished.unanswered()) may_be_applied_ = compared_;
  if (!finished.succeeded()) return std::nullopt;
  Acquired acquired{finished.done.revision, 0, finished.done.etcd_term};
  for (const Write& write : finished.as<Txn>()->puts) {
    if (write.key.kind == KeyKind::term) acquired.term = std::get<TermRecord>(std::get<Value>(write.value)).term;
  }
  step.note_term(acquired.term);
  return acquired;
}

std::optional<Acquisition::Acquired> Acquisition::observe(const Step& step) {
  const model::ClusterView& keys = step.keys();
  if (unanswered_ && keys.as_of >= step.actions.read_after()) {
    unanswered_ = false;
    lock_.move_ended();
  }
  // A restored etcd can show an older lock under the same lease, so the revision is checked too.
  const bool applied = may_be_applied_ && lock_.names_member(step, lock_.id()) && keys.leader->mod > *may_be_applied_;
  const bool may_lead = step.present() && (!step.pg().novote || step.term_began_by(kOnlyKeys));
  if (!applied || !may_lead || unanswered_ || !step.actions.idle(Lane::dcs) || lock_.owns_lock()) return std::nullopt;
  return Acquired{keys.leader->mod, step.current_term(), {keys.cluster_id, keys.raft_term}};
}

uint32_t Acquisition::next_timeline(const Step& step) const {
  const model::LocalPg& pg = step.pg();
  uint32_t newest = step.running() ? step.answers().timeline : pg.wal_end ? pg.wal_end->timeline : 0;
  if (pg.control) newest = std::max(newest, pg.control->timeline);
  if (!pg.timeline_starts.empty()) newest = std::max(newest, pg.timeline_starts.rbegin()->first);
  if (step.rules.r1_unique_timelines && !step.keys().timelines.empty())
    newest = std::max(newest, step.keys().timelines.rbegin()->first);
  // A Patroni leader may have been promoted without publishing its timeline.
  if (const auto patroni = mixed_.patroni_timeline()) newest = *patroni == 0 ? newest + 1 : std::max(newest, *patroni);
  return newest + 1;
}

// A member that took the lock but was never promoted is on an older timeline, which another member may have continued.
bool Acquisition::stopped_on_own_timeline(const Step& step) const {
  const auto& term = step.keys().term && !etcd_.reset_at() ? step.keys().term : etcd_.last_known().term;
  const auto& timelines = etcd_.reset_at() ? etcd_.last_known().timelines : step.keys().timelines;
  const auto& end = step.pg().wal_end;
  if (!step.stopped() || !end || !term || term->value.cause == kStandbyTerm || end->timeline != term->value.timeline)
    return false;
  const auto record = timelines.find(end->timeline);
  return record == timelines.end() || record->second.value.node == step.self.name;
}

// C8: the warning survives a change of the leader, and begins again if the promotion had not completed.
static WallTime archive_abandoned_at(const Step& step, const Claim& claim) {
  if (claim.abandons_archive) return step.view.wall;
  const auto& current = step.keys().term;
  if (!current || claim.standby_term != nullptr || current->value.archive_abandoned_at == WallTime{}) return {};
  if (!step.pg().timeline_starts.contains(current->value.timeline)) return step.view.wall;
  const WallTime at = current->value.archive_abandoned_at;
  return step.view.wall < at + waits::kAbandonedArchiveShown ? at : WallTime{};
}

TermRecord Acquisition::term_for(const Step& step, const Claim& claim) const {
  const auto& current = step.keys().term;
  TermRecord term;
  term.term = std::max(step.newest_term(), step.current_term()) + (claim.continues_term ? 0 : 1) + claim.skipped_terms;
  term.leader = step.self.name;
  term.from = current ? current->value.leader : "";
  term.cause = claim.cause;
  term.archive_abandoned_at = archive_abandoned_at(step, claim);
  if (current && claim.sync && configured_failure_timeout(step) > Duration{})
    term.failure_timeout = current->value.failure_timeout;
  // After a reset, etcd shows an older term than the remembered one.
  const auto& known = current && !(etcd_.reset_at() && etcd_.last_known().term) ? current : etcd_.last_known().term;
  term.timeline = claim.timeline.value_or(known ? known->value.timeline : 1);
  if (claim.standby_term != nullptr) {
    term.timeline = claim.standby_term->timeline;
    term.demoted_at = claim.standby_term->demoted_at;
    term.preserved_to = claim.standby_term->preserved_to;
    term.restore_command = claim.standby_term->restore_command;
  }
  return term;
}

void Acquisition::acquire(Step& step, Txn txn, const Claim& claim) {
  if (!step.dcs_ready()) return;
  if (claim.sync && !disk_.names(step, claim.sync->standbys)) {  // D2
    step.say_more("; recording the member list");
    return step.wake(step.now + 20ms);
  }
  if (unanswered_) return step.say_more("; waiting for the result of the last attempt to acquire the lock");
  if (!lock_.spare_fresh(step.now, step.budgets)) {
    step.say_more("; waiting for etcd to renew the lease");
    return step.wake(step.now + 20ms);
  }
  if (!consent_.add_conditions(step, txn)) return;
  txn.compares.push_back(unchanged(KeyKind::term, step.keys().term));
  txn.compares.push_back(unchanged(KeyKind::config, step.keys().config));
  TermRecord term = term_for(step, claim);
  if (step.termless()) mixed_.succeed_patroni(step, txn, term);
  txn.puts.push_back(put(KeyKind::leader, step.self.name, lock_.id()));
  txn.puts.push_back(put(KeyKind::term, term));
  if (claim.timeline) {
    const Key key = timeline_key(*claim.timeline);
    if (step.rules.r1_unique_timelines) txn.compares.push_back(Compare{key, Compare::What::create, 0});
    model::TimelineRecord record{
        term.term, step.self.name, fmt::format("{}/{}", step.self.run_id, step.next_nonce()), 0, {}};
    record.forced = claim.forced;
    record.replaces_older_copy = claim.replaces_older_copy;
    // A forced recovery writes the record of the local timeline in the same transaction.
    const bool recorded = claim.forced && disk_.term_of_timeline(step, known_local_wal(step).timeline) != 0;
    auto end = recorded ? end_of_local_wal(step) : own_position(step);
    if (!end) end = claim.covers_writes;
    record.lossless = claim.covers_writes.has_value();
    if (end) {
      record.parent = end->timeline;
      record.begins = end->lsn;
    }
    txn.puts.emplace_back(key, record, 0);
  }
  if (claim.sync && step.rules.w6_takeover_writes_sync) txn.puts.push_back(put(KeyKind::sync, *claim.sync));
  lock_.taking();
  compared_ = step.keys().leader ? step.keys().leader->mod : 0;
  step.emit(std::move(txn), fmt::format("{}, term {}", claim.reason, term.term), TxnFor::acquire);
}

}  // namespace pgdba::ha
