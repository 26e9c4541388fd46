#include "ha/election/former_leader.h"

#include <algorithm>
#include <optional>
#include <set>
#include <utility>

#include "ha/election/acquisition.h"
#include "ha/election/cold_start.h"
#include "ha/election/eligibility.h"
#include "ha/election/voter.h"
#include "ha/etcd/disk_record.h"
#include "ha/lock/leader_lock.h"
#include "ha/member/local_server.h"
#include "ha/step/keys.h"
#include "ha/step/recorded_positions.h"
#include "ha/step/timelines.h"

namespace pgdba::ha {

using model::PgProcess;
using model::TermRecord;

void FormerLeader::resume(Step& step) {
  step.say(Situation::returns);
  step.observe(50ms);
  if (!step.dcs_ready() || !step.actions.idle(Lane::local) || step.paused()) return;
  const bool unfit =
      step.pg().novote || !step.present() || eligibility_.stands_back(step) || eligibility_.promotion_barred(step);
  if (unfit && !server_.may_write() && lock_.release_unusable(step)) return;
  if (eligibility_.promotion_barred(step)) return server_.start_standby(step, eligibility_.why_barred(step));
  if (step.waits_until(eligibility_.stands_back_until()))
    return step.say("could not serve as the primary: temporarily not competing for the leader lock");
  if (step.termless()) return server_.start_standby(step, "waiting for the lock that Patroni held to expire");  // M1
  const bool led_last = step.keys().term && (step.term_is_ours() || !step.rules.w6_takeover_writes_sync) &&
                        (!step.sync_active() || step.sync().leader == step.self.name);
  if (!led_last || !step.present()) return step.keys().leader ? void() : server_.start_standby(step, "no leader yet");
  if (step.stopped() && step.processes_remain())
    return step.say("waiting for all processes of the previous postmaster to exit");
  if (step.stopped() && !step.pg().wal_end) {
    if (step.local_ready()) server_.measure_wal(step, "checking whether local WAL is complete");
    return;
  }
  if (!step.stopped() && step.pg().process != PgProcess::running) return;
  if (!term_of(step, step.stopped() ? step.pg().wal_end->timeline : step.running() ? step.answers().timeline : 0)) {
    return server_.start_standby(step, "the local timeline does not match the record in etcd");
  }
  if (step.rules.h4_not_behind_voters && !wal_is_complete(step)) return;
  Claim claim{"return", "the former leader is resuming with its own data", std::nullopt, current_sync(step)};
  Txn txn = leader_and_sync_unchanged(step);
  if (acquisition_.stopped_on_own_timeline(step)) {
    record_return(step, txn);
  } else {  // a running standby is promoted, which begins a timeline
    claim.timeline = acquisition_.next_timeline(step);
  }
  acquisition_.acquire(step, std::move(txn), claim);
}

// R8. A copy of this stopped member would continue from the same position, but under an etcd of the same age it draws
// another nonce. A known nonce is used again, because an attempt may have ended before it wrote any WAL.
void FormerLeader::record_return(Step& step, Txn& txn) const {
  const model::Position& end = *step.pg().wal_end;
  const model::TimelineRecord* current = timeline_record(step, end.timeline);
  if (current == nullptr) return;
  model::TimelineRecord record = disk_.with_known_returns(end.timeline, *current);
  record.returns.try_emplace(end.lsn, fmt::format("{}/{}", step.self.run_id, step.next_nonce()));
  txn.puts.emplace_back(timeline_key(end.timeline), std::move(record), 0);
}

// That member's response to a probe that was sent after the local server stopped, or null.
const Peer* FormerLeader::response_since_stop(const Step& step, const std::string& name) const {
  const Peer* peer = step.peer(name);
  return peer != nullptr && peer->api_answered && peer->asked_at >= server_.stopped_since() ? peer : nullptr;
}

// pgdba never empties the data directory of a voter (W9), so a voter without data has lost its disk. Either that is the
// only fault and the local WAL is complete, or both disks have lost the same write, which nothing can bring back.
bool FormerLeader::has_only_copy(Step& step) const {
  if (!step.sync_active() || step.sync().standbys.empty() || step.sync().leader != step.self.name) return false;
  return std::ranges::all_of(step.sync().standbys, [&](const std::string& name) {
    step.probe(name, 300ms);
    const Peer* peer = response_since_stop(step, name);
    return peer != nullptr && peer->no_data;
  });
}

bool FormerLeader::wal_is_complete(Step& step) const {
  if (has_only_copy(step)) return true;
  const model::LocalPg& pg = step.pg();
  const TermRecord& term = step.keys().term->value;
  const bool promoted = pg.timeline_starts.contains(term.timeline);
  // A recovery from the disks (D2) has chosen this data after it was marked. No other member will confirm an elected
  // copy.
  const bool chosen = term.cause == "recovery" && !promoted && !pg.exit_after_panic;
  if (pg.novote && (chosen || pg.fresh_copy)) {
    if (step.local_ready()) step.emit(ClearNovote{}, "this member was elected with its current data");
    return false;
  }
  if (pg.novote) {  // until a leader lists this member again
    const auto own = own_position(step);
    const char* alone = own && is_behind_record(step, *own, step.self.name) ? kOlderData : kDoubtfulWal;
    server_.start_standby(step, step.has_voters() ? "local WAL may be incomplete: an election is required" : alone);
    return false;
  }
  const bool clean = pg.control && (pg.control->state == model::ControlState::shut_down ||
                                    pg.control->state == model::ControlState::shut_down_in_recovery);
  const model::Position end = step.stopped() ? position_on(step, pg.wal_end->timeline, pg.wal_end->lsn)
                                             : position_on(step, step.answers().timeline, step.answers().flush_lsn);
  if (step.rules.h6_no_older_copy && !chosen && !data_is_current(step, end)) return false;
  if (step.stopped() && clean) return true;
  const model::TimelineRecord* reserved = timeline_record(step, term.timeline);
  const bool has_fork = reserved != nullptr && reserved->parent == end.timeline && end.lsn >= reserved->begins;
  if (chosen && has_fork) return true;
  // It was elected but never promoted, and still has all that it promised. The voters did without any further WAL.
  const auto mine = step.keys().promises.find(step.self.name);
  if (mine != step.keys().promises.end() && term.cause == "failover" && mine->second.value.term < term.term &&
      !promoted && end >= mine->second.value.position)
    return true;
  // It still has the WAL with which it acquired the lock, so only WAL of its own timeline would show a loss.
  // An interrupted promotion can leave the history file of that timeline (R6).
  const bool awaits_promotion = step.sync_active() && has_fork && term_begins_timeline(step);
  return voters_have_no_more(step, awaits_promotion ? model::Position{term.term, term.timeline, Lsn{}} : end, chosen);
}

bool FormerLeader::data_is_current(Step& step, const model::Position& end) const {
  if (!own_position(step)) return false;  // a standby is still reading its WAL
  const std::string newer = member_with_newer_data(step, etcd_, end);
  if (newer.empty() && !is_behind_record(step, end, step.self.name))
    return !step.stopped() || !awaits_positions(step, etcd_);
  step.say(newer.empty() ? kOlderData
                         : fmt::format("{} has more WAL than this member: an election is required", newer));
  if (step.local_ready()) step.emit(MarkNovote{}, step.state());
  return false;
}

// Only voters confirm, but any member that is ahead prevents the return.
bool FormerLeader::voters_have_no_more(Step& step, const model::Position& end, bool chosen) const {
  const int needed = step.sync_active() && !step.sync().standbys.empty() ? step.sync().quorum + 1 : 0;
  std::set<std::string> others;
  if (step.sync_active()) others = step.sync().standbys;
  for (const auto& [name, member] : step.keys().members) {
    const bool rejected = !member.value.lost_timeline.empty() && !member.value.etcd_reset;  // D6
    if (name != step.self.name && !rejected) others.insert(name);
  }
  int confirmations = 0;
  for (const std::string& name : others) {
    step.probe(name, 300ms);
    std::optional<model::Position> theirs;
    if (const auto* promise = active_promise(step, name)) theirs = promise->value.position;
    const Peer* peer = response_since_stop(step, name);
    if (peer != nullptr && peer->position)
      theirs = std::max(theirs.value_or(model::Position{}), position_on(step, peer->timeline, *peer->position));
    const bool voter = step.in_sync_set(name);
    if (!theirs && !voter && (step.peer(name) == nullptr || step.peer(name)->asked_at < server_.stopped_since())) {
      step.say("this member last held the leader lock; requesting the position of {}", name);
      return false;
    }
    if (theirs && *theirs > end) {
      step.say("{} has more WAL than this member: an election is required", name);
      if (step.stopped() && step.local_ready() && !step.pg().novote && !chosen) step.emit(MarkNovote{}, step.state());
      if (step.running() && step.dcs_ready() && !lock_.owns_lock() && !server_.may_write())
        lock_.release_unusable(step);
      return false;
    }
    if (voter && (theirs || (peer != nullptr && peer->no_data))) ++confirmations;
  }
  if (confirmations >= needed) return true;
  step.say("this member last held the leader lock; {} of {} voters confirm that they are not ahead of it",
           confirmations, needed);
  return false;
}

}  // namespace pgdba::ha
