// What is new in a view: the ends of actions, and what etcd says.
//
// Invariant: a write without an answer counts as one that may still land, until a reading that was asked for after it shows
// otherwise; and what an etcd says that has lost what it said before counts for nothing until the last leader has written
// the keys again (W13).
#include <algorithm>
#include <fmt/format.h>

#include "ha/impl.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;

void Core::Impl::absorb() {
  for (const Completion& done : v->completed) {
    auto it = given.pending.find(done.id);
    if (it == given.pending.end()) continue;
    PendingAction was = std::move(it->second);
    given.pending.erase(it);
    bool ok = done.outcome == Completion::Outcome::done;
    if (std::holds_alternative<TendLogicalSlots>(was.body)) slots.problem = ok ? "" : done.text;
    switch (was.lane) {
      case Lane::lease:
        lease.completed(done, b);
        break;
      case Lane::dcs:
        absorb_txn(done, was);
        break;
      case Lane::local:
        given.local_done_at = std::max({given.local_done_at, done.answered_at, was.at});
        note_local_end(was.body, done);
        if (std::holds_alternative<WriteWal>(was.body)) note_own_commit(done, was.at);
        if (std::holds_alternative<ProbeSync>(was.body)) sync.probe_done(ok && done.succeeded);
        if (std::holds_alternative<CreateUsers>(was.body) && ok) tenure.users_done = true;
        if (std::holds_alternative<SyncSlots>(was.body) && !ok) slots.given_at = now + waits::kRetry;
        if (std::holds_alternative<Promote>(was.body) && done.outcome == Completion::Outcome::dropped) tenure.promote_given = false;
        if (std::holds_alternative<StopPg>(was.body) && ok) {
          writability.may_write = false;
          if (orders.restart.request) orders.restart.stopped = true;
        }
        if (std::holds_alternative<StartPg>(was.body) && done.outcome != Completion::Outcome::dropped) started(ok, done.text);
        if (std::holds_alternative<MeasureWal>(was.body) && done.outcome == Completion::Outcome::failed) {
          retry.measure_at = now + waits::kRetry;
          retry.measure_problem = done.text;
        }
        if (std::holds_alternative<MarkNovote>(was.body) && !ok) retry.mark_at = now + waits::kRetry;
        if (std::holds_alternative<Clone>(was.body) || std::holds_alternative<Rewind>(was.body)) {
          rejoining.copied_in = ok ? rejoining.copying_in : -1;
          if (!ok) retry.clone_at = now + waits::kRetry;
          if (ok) rejoining.missing_wal = {};
          if (std::exchange(orders.canceled_copy, false)) break;
        }
        if (std::holds_alternative<Rewind>(was.body)) {
          if (rejoining.failed_rewinds.term != rejoining.copying_in || ok) rejoining.failed_rewinds = {rejoining.copying_in, 0, {}};
          if (!ok) rejoining.failed_rewinds = {rejoining.copying_in, rejoining.failed_rewinds.count + 1, now};
        }
        // A failed copy of a replica is repeated from the leader.
        if (const auto* copy = std::get_if<Clone>(&was.body); copy != nullptr && orders.reinitialize && (ok || copy->from.empty() || copy->from != sources.cloned_replica)) {
          emit(Answer{*orders.reinitialize, ok, ok ? "reinitialized" : "reinitialize failed: " + done.text}, "clone finished");
          orders.reinitialized = orders.reinitialize;
          orders.reinitialize.reset();
        }
        break;
      case Lane::probe:
        if (const auto* sent = std::get_if<SendHeartbeat>(&was.body); sent != nullptr && ok && done.succeeded) {
          tenure.support.granted(sent->heartbeat, rules.q4_count_from_sending ? was.at : done.answered_at);
          sole_standby.responded(sent->heartbeat.to, done.answered_at);
        }
        if (const auto* query = std::get_if<FetchHistory>(&was.body); query != nullptr && query->from == model::kRemotePrimary) {
          remote.queries[query->conn_url] = {false, now, ok ? "" : done.text.empty() ? "no response" : done.text};
        }
        if (const auto* query = std::get_if<FetchHistory>(&was.body)) last_primary.completed(*query, now, shows_primary(*query, done));
        if (const auto* sent = std::get_if<RequestConsent>(&was.body)) note_consent_reply(*sent, was.at, done);
        if (done.id == own_start.search) own_start.found = done.starts;
        if (std::holds_alternative<ProbeLink>(was.body) && ok && done.succeeded) grantor.link().connected(done.answered_at);
        if (const auto* ping = std::get_if<PingLeader>(&was.body); ping != nullptr && ok && done.succeeded) {
          grantor.leader_responded(done.answered_at);
          sole_standby.responded(ping->name, done.answered_at);
        }
        if (std::holds_alternative<Checkpoint>(was.body)) {
          tenure.checkpoint_done = tenure.checkpoint_done || ok;
          tenure.checkpoint_asked = tenure.checkpoint_done;
          draining.checkpointed = true;
        }
        if (const auto* kept = std::get_if<KeepRecord>(&was.body); kept != nullptr && ok) disk.record = kept->record;
        if (std::holds_alternative<KeepRecord>(was.body) && !ok) {
          disk.compared_with = 0;  // once more
          retry.record_at = now + waits::kRetry;
        }
        break;
      case Lane::memory:
        break;
    }
  }
}

// The lock is ours from now on: nothing that was under way in an earlier tenure counts.
void Core::Impl::begin_tenure(model::Revision leader_mod, model::Term term, EtcdTerm etcd_term) {
  lease.acquired(leader_mod, term, now, b, etcd_term);
  acquisition.may_land.reset();
  // Only in pause does a primary go on without the lock, and get it again (restore_cluster).
  const bool serving = running() && !pg().answers->in_recovery;
  sync.restart(serving ? SyncDuty::Postmaster::same : SyncDuty::Postmaster::fresh);
  upkeep.rewrite_sync = upkeep.rewrite_sync || serving;
  tenure = {};
  tenure.since = now;
  slots.given_at = {};
  freeze.reset();
}

void Core::Impl::absorb_txn(const Completion& done, const PendingAction& was) {
  bool unknown = done.outcome == Completion::Outcome::unknown;
  bool won = done.outcome == Completion::Outcome::done && done.succeeded;
  if (done.outcome == Completion::Outcome::done) {
    if (std::holds_alternative<ReadCluster>(was.body)) return;
    if (won) given.seen_at_least = std::max(given.seen_at_least, done.revision);
  }
  if (std::holds_alternative<ReadCluster>(was.body)) return;  // failed: dcs_ready() still wants a fresh view
  if (!won) given.read_after = std::max(given.read_after, was.at);
  if (done.outcome == Completion::Outcome::failed) lease.ask_now();
  if (!won && !unknown) {
    tenure.support.sync.not_applied(done.id);
    tenure.support.timeout.not_applied(done.id);
    tenure.failsafe.key.values.not_applied(done.id);
  }
  switch (was.purpose) {
    case TxnFor::acquire:
      if (won) {
        const Txn& txn = std::get<Txn>(was.body);
        model::Term term = 0;
        for (const Write& w : txn.puts) {
          if (w.key.kind != KeyKind::term) continue;
          term = std::get<model::TermRecord>(std::get<Value>(w.value)).term;
        }
        newest_term = std::max(newest_term, term);
        begin_tenure(done.revision, term, done.etcd_term);
      }
      if (unknown) acquisition.uncertain = true;
      if (unknown) acquisition.may_land = acquisition.compared;
      break;
    case TxnFor::move_lease:
      if (won) lease.moved(done.revision, b);
      // It could not be taken back (take_back.cpp): somebody else has led, and the fence stops us.
      // Under the replica lease or failsafe mode the next view decides, because a delayed attempt of our own may have been applied first.
      if (!won && lease.vanished() && done.outcome == Completion::Outcome::done && tenure.support.shortest_timeout() == Duration{} && !leads_by_consent()) lease.forget_lock();
      if (unknown) acquisition.uncertain = true;
      if (!won && !unknown) lease.move_ended();
      break;
    case TxnFor::switchover:
      if (unknown) tenure.offer_uncertain = true;
      if (won) tenure.offer_uncertain = false;  // it took the revision that the other one compares
      break;
    case TxnFor::member:
      member_key.lost = !won;
      if (won) member_key.mod = done.revision;
      break;
    case TxnFor::promise:
      if (freeze && won) freeze->promised_at = now;  // it may be consumed before a view shows it active
      if (freeze && unknown) freeze->uncertain = true;
      if (freeze && done.outcome == Completion::Outcome::done && !done.succeeded) freeze->promise_sent = false;
      if (freeze && done.outcome == Completion::Outcome::failed) freeze->promise_sent = false;
      break;
    case TxnFor::withdraw:
      if (won) votes.withdrawn_mod = done.revision;
      break;
    case TxnFor::sync_write:
      if (unknown) upkeep.rewrite_sync = true;
      if (won && upkeep.rewrite_sync) upkeep.rewrite_sync = false;
      break;
    case TxnFor::release:
      if (won) lease.forget_lock();
      break;
    default:
      break;
  }
}

void Core::Impl::note_etcd_reset() {
  if (!rules.w13_etcd_reset) return;
  bool reset = (etcd.cluster_id && *etcd.cluster_id != c().cluster_id) || c().revision < etcd.revision || c().raft_term < etcd.raft_term;
  // Emptied by hand (patronictl remove, etcdctl del --prefix): the same etcd, and as little left of the cluster.
  bool emptied = !etcd.reset_at && etcd.last_known.initialize && etcd.last_known.term && !c().initialize && !c().term;
  if (reset || emptied) {
    etcd.reset_at = c().revision;
    etcd.reset_since = now;
    given.seen_at_least = 0;
    acquisition.may_land.reset();
    member_key.mod = 0;
    if (owner() || lease.lock_mod() > c().revision) lease.forget_lock();
    lease.forget_answers();
  }
}

void Core::Impl::note_newest_term() {
  // Every term seen anywhere: a restored etcd may know an older one than its members (W13).
  if (c().term) newest_term = std::max(newest_term, c().term->value.term);
  for (const auto& [name, member] : c().members) newest_term = std::max(newest_term, member.value.term);
  if (!c().timelines.empty()) newest_term = std::max(newest_term, c().timelines.rbegin()->second.value.term);
  for (const auto& [name, promise] : c().promises) newest_term = std::max(newest_term, promise.value.term);
  newest_term = std::max(newest_term, pg().on_disk.term);
  if (!rules.w13_etcd_reset || pg().timeline_nonces.empty()) return;
  if (self.custom_bootstrap && pg().data != model::DataDir::present) return;  // these may be the timelines of the backup's cluster
  // A data directory that knows later timelines than etcd does: each was begun in a term of its own that etcd has lost. The count
  // begins at the newest one whose term is on record, because data that was brought in has more timelines than terms.
  uint32_t known = c().timelines.empty() ? 0 : c().timelines.rbegin()->first;
  model::Term term = c().timelines.empty() ? 0 : c().timelines.rbegin()->second.value.term;
  for (auto each = pg().timeline_nonces.upper_bound(known); each != pg().timeline_nonces.end(); ++each) {
    if (const model::Term recorded = recorded_term(each->first); recorded != 0) {
      known = each->first;
      term = recorded;
    }
  }
  const uint32_t here = pg().timeline_nonces.rbegin()->first;
  if (here >= known) newest_term = std::max(newest_term, term + (here - known));
}

void Core::Impl::note_cluster() {
  if (c().config && c().config->mod != etcd.config_mod) {
    etcd.config = c().config->value;
    etcd.config_mod = c().config->mod;
  }
  bool patroni = std::ranges::any_of(c().members, [](const auto& m) { return !m.second.value.runs_pgdba(); });
  const Duration ttl_before = b.ttl;
  b = budgets_for(model::adjust(config().timings, patroni).ttl);
  if (b.ttl < ttl_before) {
    const Duration longest = now < etcd.longer_leases.first ? std::max(ttl_before, etcd.longer_leases.second) : ttl_before;
    etcd.longer_leases = {now + 2 * longest, longest};
  }
  note_etcd_reset();
  bool newer_term = c().term && (!etcd.last_known.term || c().term->value.term >= etcd.last_known.term->value.term);
  if (!etcd.reset_at && newer_term && etcd.revision != c().revision) {
    etcd.last_known.term = c().term;
    etcd.last_known.sync = c().sync;
    if (etcd.last_known.timelines != c().timelines) etcd.last_known.timelines = c().timelines;
    etcd.last_known.initialize = c().initialize;
    for (const auto& [name, member] : c().members) etcd.members.insert(name);
  }
  etcd.cluster_id = c().cluster_id;
  etcd.raft_term = c().raft_term;
  etcd.revision = c().revision;
  note_newest_term();
  if (!pg().timeline_starts.empty() && c().as_of > pg().measured_at && !c().timelines.contains(pg().timeline_starts.rbegin()->first)) {
    etcd.unknown_timeline = pg().timeline_starts.rbegin()->first;
  }
  if (v->freeze_record) newest_term = std::max(newest_term, v->freeze_record->term);
  if (model::Term term = c().term ? c().term->value.term : 0; etcd.term_seen.first != term) etcd.term_seen = {term, now};
  // Who comes later than the last leader's key does not know since when it is gone (L8).
  const bool unknown = etcd.leader_seen_at == BootTime{} && (c().term || !no_cluster()) && rules.l8_lease_of_before;
  if (c().leader || unknown) etcd.leader_seen_at = now;
  note_leader_key();
  if (const auto leader = c().members.find(leader_name()); leader != c().members.end()) {
    last_primary.note_address(leader->first, leader->second.value.conn_url);
  } else if (const model::PgConfig& standby = pg().on_disk; c().term && c().term->value.leader == standby.upstream_member && !last_primary.knows(standby.upstream_member)) {
    last_primary.note_address(standby.upstream_member, standby.upstream_conn_url);  // this agent started after the lock had expired
  }
  if (etcd.reset_at && c().leader) {
    // Rewritten by the leader: with the lock, or after it had seen our member key say so (a leader may not have noticed
    // the reset; it answers by rewriting `sync`, and its beat after that proves its lock in this etcd).
    const model::Revision rewritten = c().sync ? c().sync->mod : sync_wanted() ? 0 : c().leader->mod;
    const model::Revision beaten = c().beat ? c().beat->mod : 0;
    auto own = c().members.find(self.name);
    const bool told = own != c().members.end() && own->second.value.etcd_reset && own->second.mod > *etcd.reset_at;
    const bool with_lock = c().leader->mod > *etcd.reset_at && rewritten > *etcd.reset_at;
    const bool asked = told && (!c().sync || rewritten > own->second.mod) && beaten > std::max(rewritten, own->second.mod);
    if (with_lock || asked) etcd.reset_at.reset();
  } else if (etcd.reset_at && c().term && c().term->mod > *etcd.reset_at && c().term->value.term >= newest_term) {
    // It was rewritten so, and the lock is gone again; or let go at once (kOnlyKeys).
    if (c().sync && c().sync->mod > *etcd.reset_at) etcd.reset_at.reset();
  }
  // The watch may show our own move before its answer comes. The lease is ours alone, so what it holds is ours.
  if (c().leader && lease.move_to() != 0 && c().leader->value == self.name && c().leader->lease == lease.move_to()) {
    lease.moved(c().leader->mod, b);
  }
  // An acquisition without an answer: the view tells, at once or later. What is newer than the key that it compared, and
  // under our lease, was written by it. (A restored etcd may show a lock of before under the same lease.)
  if (acquisition.uncertain && c().as_of >= given.read_after) {
    acquisition.uncertain = false;
    lease.move_ended();
  }
  const bool landed = acquisition.may_land && c().leader && c().leader->mod > *acquisition.may_land && c().leader->value == self.name &&
                      c().leader->lease == lease.id() && lease.id() != 0;
  const bool may_lead = present() && (!pg().novote || (c().term && c().term->value.cause == kOnlyKeys));
  if (landed && may_lead && !acquisition.uncertain && lane_idle(Lane::dcs) && !lease.owns_lock()) {
    begin_tenure(c().leader->mod, c().term ? c().term->value.term : 0, {c().cluster_id, c().raft_term});
  }
  if (c().failover && etcd.failover_seen.first != c().failover->mod) etcd.failover_seen = {c().failover->mod, now};
  if (c().switchover && etcd.switchover_seen.first != c().switchover->mod) etcd.switchover_seen = {c().switchover->mod, now};
}

}  // namespace pgdba::ha
