#include "ha/standby_cluster/standby_term.h"

#include <algorithm>
#include <map>

#include "ha/election/eligibility.h"
#include "ha/lock/leader_lock.h"
#include "ha/member/local_server.h"
#include "ha/member/pause.h"
#include "ha/primary/primary_health.h"
#include "ha/primary/tenure.h"
#include "ha/standby_cluster/remote_primary.h"
#include "ha/standby_cluster/remote_wal.h"
#include "ha/step/keys.h"
#include "ha/step/postgres.h"
#include "ha/step/timelines.h"
#include "ha/switchover/lock_offer.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::KeyKind;
using model::PgProcess;
using model::SyncState;
using model::TermRecord;

static std::string restore_command_to_record(const Step& step) {
  const auto& section = step.config().standby_cluster;
  if (!section) return step.in_standby_term() ? step.keys().term->value.restore_command : "";
  const auto command = section->recovery.find("restore_command");
  return command == section->recovery.end() ? "" : command->second;
}

bool lacks_demoted_wal(const Step& step) {
  const TermRecord& term = step.keys().term->value;
  if (!step.rules.c1_demoted_wal || term.demoted_at == Lsn{}) return false;
  if (step.pg().fresh_copy && term.leader == step.self.name)
    return false;  // it has been replaced by the remote primary's
  const uint32_t timeline = known_local_wal(step).timeline;
  if (!term_of(step, timeline) && (step.pg().fresh_copy || timeline > term.timeline))
    return false;  // it came from there as well
  const auto own = own_position(step);
  return !own || *own < position_on(step, term.timeline, term.demoted_at);
}

// WAL can arrive before its timeline is marked. If etcd's record has been replaced since, it is unknown which timeline
// that WAL belongs to.
void mark_ambiguous_timelines(Step& step) {
  if (!step.present() || !step.local_ready() || !step.in_standby_term() || !step.rules.c2_remote_marks) return;
  for (const auto& [timeline, start] : step.pg().timeline_starts) {
    const auto record = step.keys().timelines.find(timeline);
    if (timeline == 1 || record == step.keys().timelines.end() || step.pg().timeline_nonces.contains(timeline))
      continue;
    const auto& key = record->second;
    if (key.mod == key.create || !key.value.node.empty() || is_derived_mark(key.value.nonce)) continue;
    step.emit(RecordTimeline{timeline, "ambiguous"}, "two timelines have had this number");
  }
}

void StandbyTerm::disconnect_superseded_clients(Step& step) const {
  if (step.site_superseded() && step.is_standby() && !server_.may_write() && step.local_ready() &&
      step.admits_clients())
    stop_fast(step, "the other site was promoted");
}

// The lock holder acquires its own lock again. A lock confirmation in flight would fail on the new revision.
void StandbyTerm::change_term(Step& step, Txn txn, const Claim& claim) {
  if (!step.dcs_ready() || !lock_.may_move()) return step.wake(step.now + 20ms);
  txn.compares.push_back(unchanged(KeyKind::leader, step.keys().leader));
  txn.compares.push_back(unchanged(KeyKind::sync, step.keys().sync));
  acquisition_.acquire(step, std::move(txn), claim);
  if (!step.actions.idle(Lane::dcs)) lock_.forget_lock();
}

void StandbyTerm::begin(Step& step, Txn txn, const std::string& why) {
  const model::Position end = known_local_wal(step);
  const bool demotes = !step.in_standby_term();
  TermRecord term;
  term.timeline = end.timeline;
  if (!demotes && !end_of_local_wal(step) && !step.pg().fresh_copy) {
    term = step.keys().term->value;
  } else if (written_here(step, end.timeline) && (demotes || step.keys().term->value.demoted_at != Lsn{})) {
    term.demoted_at = end.lsn;
    if (demotes) {
      term.preserved_to = end.lsn;
    } else if (end.timeline == step.keys().term->value.timeline) {
      term.preserved_to = std::min(end.lsn, step.keys().term->value.preserved_to);
    }
  }
  if (demotes && term_begins_timeline(step) && !step.pg().timeline_nonces.contains(step.leader_timeline())) {
    txn.deletes.push_back(timeline_key(step.leader_timeline()));  // reserved, but never used
  }
  if (demotes && term_of(step, end.timeline) && end.timeline != step.leader_timeline()) {
    // No promotion follows this election, so the winner's timeline must itself outrank those that it abandons.
    model::TimelineRecord record = step.keys().timelines.at(end.timeline).value;
    record.term = step.newest_term() + 1;
    txn.puts.emplace_back(timeline_key(end.timeline), record, 0);
  }
  if (step.keys().sync) txn.deletes.push_back(key_of(KeyKind::sync));
  term.restore_command = restore_command_to_record(step);
  Claim claim{kStandbyTerm, why};
  claim.standby_term = &term;
  change_term(step, std::move(txn), claim);
}

void StandbyTerm::end(Step& step, const std::optional<SyncState>& first_sync, bool abandons_archive) {
  Txn txn;
  if (step.answers().has_archive || abandons_archive) {  // a successor's lag must include the WAL just restored
    model::Status status = step.keys().status ? step.keys().status->value : model::Status{};
    status.optime = step.answers().flush_lsn;
    txn.puts.push_back(put(KeyKind::status, status));
  }
  Claim claim{"promotion", "the configuration no longer names a remote primary", acquisition_.next_timeline(step),
              first_sync};
  claim.abandons_archive = abandons_archive;
  change_term(step, std::move(txn), claim);
}

void StandbyTerm::resign(Step& step, const std::string& why) {
  eligibility_.stand_back_until(step.now + waits::kCandidateTakesLock);
  lock_.release(step, why);
}

void StandbyTerm::demote_cluster(Step& step) {
  if (demotion_awaits_resume(step)) {
    step.say(kDemotionAwaitsResume);
    return step.report("role_change_waiting", step.state());
  }
  step.say(Situation::demotes_cluster);
  step.observe(20ms);
  health_.stop_if_hung(step);
  if (!step.stopped() && server_.may_write()) {
    if (step.running() && !tenure_.checkpointed_for_stop() && !tenure_.demoting() && !step.site_superseded()) {
      if (!step.under_way<Checkpoint>()) step.emit(Checkpoint{}, "before the demotion, while clients are still served");
      return;
    }
    if (!step.local_ready() || step.pg().process == PgProcess::stopping) return;
    tenure_.note_demotion();
    tenure_.forget_stop_checkpoint();
    return stop_primary(step, waits::kOrderedStop, step.state());
  }
  if (!step.local_ready() || !step.present() || (step.stopped() && !step.pg().all_dead)) return;
  if (!offer_.cancel(step, "the cluster is being demoted")) return;
  if (step.stopped() && !step.pg().wal_end) return server_.measure_wal(step, "determining the end of local WAL");
  if (end_of_local_wal(step)) begin(step, {}, "the cluster is now a standby cluster");
}

bool StandbyTerm::record_timelines(Step& step, const UpstreamHistory* source) {
  if (step.in_standby_term() && step.keys().term->value.restore_command != restore_command_to_record(step)) {
    begin(step, {}, "standby_cluster.restore_command has changed");
    return false;
  }
  if (on_replaced_timeline(step) && source == nullptr && !remote_urls(step).empty())
    return true;  // the remote primary decides which one counts
  const uint32_t own = known_local_wal(step).timeline;
  std::map<uint32_t, std::string> marks;
  if (source != nullptr) marks = marks_of(*source);
  const model::TimelineRecord* recorded = timeline_record(step, own);
  marks.emplace(own, recorded != nullptr ? recorded->nonce : derived_mark(local_beginning(step, own)));
  Txn txn;
  for (auto& [timeline, mark] : marks) {
    if (step.pg().timeline_nonces.contains(timeline) &&
        (timeline == own || step.pg().timeline_starts.contains(timeline)))
      mark = local_mark(step, timeline);
    if (!has_nonce(step, timeline, mark)) {
      if (step.local_ready()) step.emit(RecordTimeline{timeline, mark}, "a timeline of the remote primary");
      return false;
    }
    // Positions compare by term, so the remote primary's timeline must outrank those that this cluster has abandoned.
    const model::Term term = term_of(step, timeline).value_or(0);
    const bool current = source != nullptr && !source->in_recovery && timeline == source->timeline;
    const auto outranks = [&](const auto& other) {
      return !other.second.value.node.empty() && other.second.value.term > term;
    };
    if (term != 0 && !(current && std::ranges::any_of(step.keys().timelines, outranks))) continue;
    txn.puts.emplace_back(timeline_key(timeline), model::TimelineRecord{step.newest_term() + 1, "", mark, 0, {}}, 0);
  }
  if (txn.puts.empty() && (own == step.leader_timeline() || !end_of_local_wal(step))) return true;
  begin(step, std::move(txn), "the timelines of the remote primary have changed");
  return false;
}

}  // namespace pgdba::ha
