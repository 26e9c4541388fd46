// The owner of the lock: become primary, open the gate, keep the sync set, keep the books.
//
// Invariant: PostgreSQL leaves recovery only while the lock is proved and with an SSN in force under which nobody may
// acknowledge what the next election could miss (W7): the placeholder, until a commit was seen to wait (Y3). Clients are
// let in only when n members of the sync set have flushed the end of our WAL, or etcd says "leader only" (G4).
#include <algorithm>
#include <fmt/format.h>

#include "ha/impl.h"
#include "ha/topology.h"
#include "model/tags.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;
using model::PgConfig;
using model::PgProcess;
using model::SyncNames;

// What the owner of the lock knows by now, whatever it does next.
void Core::Impl::note_own_postgres() {
  if (v->freeze_record) return;
  freeze.reset();
  // A PANIC on the way down (the shutdown checkpoint is when fsync errors surface): what the disk holds proves nothing, so
  // it is no planned stop any more (H4).
  if (tenure.led && stopped() && wal_may_be_incomplete()) tenure.planned_stop = orders.restart.stopped = false;
  if (running()) server.hung_since = {};
  note_service();
}

void Core::Impl::leave_freeze() {
  if (local_ready()) emit(ClearFreezeRecord{}, "this member is now the leader");
}

bool Core::Impl::holds_lock_for_keys() const {
  return c().term && c().term->value.leader == self.name && c().term->value.cause == kOnlyKeys && !(running() && !pg().answers->in_recovery);
}

void Core::Impl::leave_lock() { release_lock(d.state); }

// Only a postmaster that has led in this tenure is started again as it was: what a voter was asked for before it took
// the lock must not make it write on its old timeline (R1).
void Core::Impl::restart_as_asked() {
  // The previous agent may have exited before the promotion (R1).
  if (begins_a_timeline() && (!pg().control || pg().control->timeline != leader_timeline())) return become_primary();
  start_as_primary("restart requested");
}

void Core::Impl::serve() {
  if (!tenure.led) {  // it was promoted, or came up as a primary (return, bootstrap)
    tenure.led = true;
    upkeep.led_incarnation = pg().incarnation;
  }
  if (attach_guardian() || restart_held() || switchover_duty()) return;
  end_held_restart();
  lead();
}

void Core::Impl::watch_start() {
  if (pg().process == PgProcess::stopping) d.state = "PostgreSQL is stopping";
  if (tenure.planned_stop) d.state = "stopping for a switchover";
  observe(10ms);
  stop_if_hung();
}

void Core::Impl::promote(const PgConfig& want, const std::optional<RecordTimeline>& note) {
  const model::TermRecord& term = c().term->value;
  // One after the other in the local lane, with no reading in between: the promotion itself sees to it that the
  // configuration is in force (W7), and when one fails those behind it are dropped.
  if (note) emit(*note, "the new local timeline");
  keep_slots(true);  // whoever has seen the term already streams from here
  if (!loaded_is(want)) emit(ApplyConfig{want}, "preparing for promotion: commits cannot be acknowledged yet");
  std::vector<uint32_t> taken;
  for (uint32_t t = pg().answers->timeline + 1; rules.r1_unique_timelines && t < term.timeline; ++t) {
    if (!pg().timeline_starts.contains(t)) taken.push_back(t);
  }
  if (!taken.empty()) emit(SkipTimelines{taken}, "other nodes have used these timeline IDs");
  tenure.promote_given = true;
  tenure.gate_shut = want.gate_closed;
  tenure.promote_incarnation = pg().incarnation;
  tenure.promote_since = now;
  emit(Promote{want, rules.r1_unique_timelines ? term.timeline : 0}, fmt::format("leader of term {}", term.term));
  if (want.sync_names.kind != SyncNames::Kind::none && rules.y3_probe_checkpointer) emit(ProbeSync{}, "verifying that commits wait for a standby");
}

void Core::Impl::become_primary() {
  if (of_remote_primary()) return demote_cluster();  // L6
  if (running()) tenure.led = false;  // the agent before this one was about to promote it
  observe(20ms);
  if (!local_ready()) return;
  if (!c().term || c().term->value.leader != self.name) return;
  const model::TermRecord& term = c().term->value;
  d.state = fmt::format("becoming the primary of term {}", term.term);
  if (!tenure.checks.failure.empty()) return cancel_promotion(tenure.checks.failure);
  if (tenure.promotion_failed && stopped()) return release_lock("the promotion did not finish");
  if (tenure.promote_given && tenure.promote_incarnation != pg().incarnation) tenure.promote_given = false;
  if (pg().process == PgProcess::starting || pg().process == PgProcess::stopping) return;

  auto record = c().timelines.find(term.timeline);
  std::optional<RecordTimeline> note;
  if (record != c().timelines.end() && record->second.value.term == term.term) {
    auto known = pg().timeline_nonces.find(term.timeline);
    if (known == pg().timeline_nonces.end() || known->second != record->second.value.nonce) note = {term.timeline, record->second.value.nonce};
  }
  const bool to_promote = running() && pg().answers->in_recovery;
  if (note && !to_promote) {
    emit(*note, "the new local timeline");
    return;
  }
  const bool begins_timeline = begins_a_timeline();
  if (begins_timeline && stopped()) {
    // A promotion that was cut short may have begun the timeline already: a second one would begin another, which nobody
    // has recorded (R1).
    if (!pg().wal_end) {
      measure("checking whether the new timeline exists");
      return;
    }
    if (pg().wal_end->timeline == term.timeline) return start_as_primary("the new timeline already exists");
    if (pg().timeline_starts.contains(term.timeline)) return release_lock("the promotion was interrupted");
  }
  if (begins_timeline && running() && pg().answers->in_recovery && !tenure.promote_given && pg().timeline_starts.contains(term.timeline)) {
    emit(StopPg{StopPg::Mode::fast, b.fast_stop}, "an interrupted promotion already created the new timeline");
    return;
  }
  if (stopped() && !begins_timeline) return start_as_primary(term.cause == "bootstrap" ? "first start" : "the former leader is resuming with its own data");

  if (!begins_timeline) {  // the lock was taken for a data directory at rest, but somebody started it as a standby
    if (pg().process == PgProcess::running) emit(StopPg{StopPg::Mode::fast, b.fast_stop}, "restarting as a primary on the current timeline");
    return;
  }
  if (!tenure.promote_given && discard_unreached_timelines(term.timeline)) return;
  PgConfig want = standby_config(PgConfig::Upstream::none);
  if (!rules.w7_ssn_before_promotion) want.sync_names = {};
  want.gate_closed = rules.g4_gate;
  want.term = term.term;
  if (!running()) {
    if (!configured(want, "preparing for promotion: commits cannot be acknowledged yet")) return;
    if (stopped() && may_start()) emit(StartPg{false}, "preparing for promotion");
    return;
  }
  if (!tenure.promote_given && pg().answers->outgrown) {  // PostgreSQL does not end such a pause for a promotion
    emit(StopPg{StopPg::Mode::fast, b.fast_stop}, "the previous primary had higher parameter values");
    return;
  }
  if (tenure.promote_given) {
    d.state = "promoting";
    if (now >= tenure.promote_since + std::max<Duration>(b.ttl, waits::kPromotion)) {
      tenure.promotion_failed = true;
      stop_now("the promotion did not finish");
    }
    return;
  }
  if (!may_become_primary() || !await_pre_promote()) return;
  promote(want, note);
}

// The term of this member began with the promise of a timeline of its own.
bool Core::Impl::begins_a_timeline() const {
  if (!c().term || c().term->value.cause == "bootstrap") return false;
  auto record = c().timelines.find(c().term->value.timeline);
  return record != c().timelines.end() && record->second.value.term == c().term->value.term;
}

bool Core::Impl::may_become_primary() {
  if (lease.deadline() && now < *lease.deadline() - b.stop_budget) return await_watchdog();
  d.state += ": waiting for lock confirmation";
  return false;
}

void Core::Impl::start_as_primary(const std::string& why) {
  if (of_remote_primary()) return demote_cluster();  // L6
  say(Situation::starts);
  observe(20ms);
  if (!may_become_primary() || !local_ready() || pg().process != PgProcess::stopped) return;
  if (!pg().all_dead && rules.g1_all_dead) return;
  if (!may_start() || !no_offer_stands()) return;
  PgConfig want = standby_config(PgConfig::Upstream::none);
  want.gate_closed = rules.g4_gate;
  want.term = newest_term;
  if (sync_active() && c().sync->value.standbys.empty() && !config().synchronous_mode_strict) want.sync_names = {};
  if (!sync_wanted()) want.sync_names = {};
  if (!configured(want, why)) return;
  tenure.led = true;
  tenure.gate_shut = want.gate_closed;
  tenure.crashed = tenure.planned_stop = tenure.demoting = false;
  sync.restart(SyncDuty::Postmaster::fresh);
  emit(StartPg{true}, why);
}

// In Patroni's words, which people look for.
void Core::Impl::warn_of_strict_mode() {
  if (!sync_wanted() || !config().synchronous_mode_strict || !tenure.active_empty || !pg().loaded || pg().loaded->sync_names.kind == SyncNames::Kind::none) return;
  const BootTime since = std::max(tenure.active_since_empty, tenure.since) + waits::kStandbyStreams;
  if (now < since) return wake(since);
  d.warnings.emplace_back("No active replication connections from Patroni members and synchronous_mode_strict is requested. Commits will be delayed.");
}

void Core::Impl::warn_of_missing_standbys() {
  if (!sync_wanted() || !sync_active() || config().synchronous_mode_strict || c().sync->value.standbys.empty()) return;
  if (!pg().answers->replication.empty() || tenure.active_streamed_at == BootTime{} || now < tenure.active_streamed_at + waits::kStandbyStreams) return;
  d.warnings.push_back(fmt::format("no standby is streaming: commits wait until one reconnects, or until ttl ({} s) after the last one disconnected; the leader then commits without a standby",
                                   std::chrono::round<std::chrono::seconds>(b.ttl).count()));
}

void Core::Impl::lead() {
  warn_of_wal();
  warn_of_missing_standbys();
  warn_of_strict_mode();
  if (std::string obstacle = failover_obstacle(c(), sync_wanted()); !obstacle.empty()) d.problems.push_back(std::move(obstacle));
  if (!pg().loaded) {
    observe(50ms);
    return;
  }
  if (upkeep.led_incarnation != pg().incarnation) {
    upkeep.led_incarnation = pg().incarnation;
    tenure.active_streamed_at = {};
    sync.restart(SyncDuty::Postmaster::fresh);
  }
  tenure.crashed = false;
  PgConfig want = pg().on_disk;
  // The files may be somebody else's by now, or their reading may have failed. Names that etcd does not allow are never put
  // in force because of what they seem to say (Y1): one reload with an empty list releases every commit that waits. Nor is
  // anything that a view allows which is older than our own last word to etcd.
  if (sync_wanted() && want.sync_names != pg().loaded->sync_names) {
    if (!dcs_ready()) {
      observe(20ms);
      return housekeeping();
    }
    if (!(sync_active() && sync_invariant(c().sync->value, want.sync_names))) want.sync_names = pg().loaded->sync_names;
  }
  want.upstream = PgConfig::Upstream::none;
  want.upstream_member.clear();
  want.upstream_conn_url.clear();
  want.freeze_nonce.clear();
  want.awaits_timeline = false;
  want.term = newest_term;

  const bool ready = local_ready();
  watch_sole_standby();
  bool before = want.sync_names == pg().on_disk.sync_names;
  keep_sync(want);
  bool names_change = before && want.sync_names != pg().on_disk.sync_names;

  // The gate, once open, stays open as long as this postmaster lives. What this agent has done counts before what the files seem to say.
  bool leader_only = sync_active() && c().sync->value.leader == self.name && c().sync->value.standbys.empty() &&
                     pg().loaded->sync_names.kind == SyncNames::Kind::none;
  bool open = !sync_wanted() || leader_only || sync.confirmed_since_start() || (sync.commits_wait() && end_is_on(want.sync_names)) || !rules.g4_gate;
  open = open && v->site == SiteStanding::current;
  const std::optional<std::string> starts = maintain_starts();
  if (!pg().loaded->gate_closed && pg().loaded->term == newest_term) want.gate_closed = false;  // an earlier agent has opened it
  want.gate_closed = (want.gate_closed || tenure.gate_shut) && !(open && starts) && tenure.opened_incarnation != pg().incarnation;
  want.starts = want.gate_closed ? "" : starts.value_or("");
  if (ready && !want.gate_closed) tenure.opened_incarnation = pg().incarnation, tenure.gate_shut = false;
  if (want.gate_closed) observe(10ms);

  if (!loaded_is(want)) {
    observe(20ms);
    if (ready) {
      if (names_change) sync.names_changing(pg().loaded->sync_names, want.sync_names);
      emit(ApplyConfig{want}, names_change ? "synchronous_standby_names" : want.gate_closed ? "leader" : "ready for clients");
      if (names_change) emit(WriteWal{}, "confirming the new synchronous_standby_names");
    }
  }
  housekeeping();
}

// So many of them as confirm a commit have flushed all that is here (G4).
bool Core::Impl::end_is_on(const SyncNames& names) const {
  std::set<std::string> have_it;
  for (const model::ReplicationRow& row : pg().answers->replication) {
    if (row.state == "streaming" && names.names.contains(row.application_name) && row.flush >= pg().answers->insert_lsn) have_it.insert(row.application_name);
  }
  return names.kind != SyncNames::Kind::none && std::ssize(have_it) >= names.count;
}

// Members that are, or a moment ago were, fit to be synchronous: streaming, caught up, not leaving. Best first.
std::vector<std::string> Core::Impl::active_members() {
  for (const model::ReplicationRow& row : pg().answers->replication) {
    if (row.state != "streaming" || !c().members.contains(row.application_name)) continue;
    StandbyStream& stream = tenure.streams[row.application_name];
    if (now > stream.last_streaming + b.reconnect_grace) {  // a new stretch: it must reach what was written before it came
      stream.caught_up = false;
      stream.join_at = pg().answers->flush_lsn;  // the insert position is ahead of it until somebody writes again
    }
    stream.last_streaming = now;
    if (row.flush >= stream.join_at) stream.caught_up = true;
  }
  std::vector<std::string> active, gone;
  for (const auto& [name, stream] : tenure.streams) {
    auto member = c().members.find(name);
    if (member == c().members.end() || name == self.name) continue;
    const model::Member& m = member->second.value;
    if (m.leaving_sync) gone.push_back(name);  // its data is about to be other data, which has to catch up first (W9)
    if (!model::may_be_synchronous(m.tags) || m.leaving_sync || now > stream.last_streaming + b.reconnect_grace || !stream.caught_up) continue;
    if (recorded({name})) active.push_back(name);  // D2
  }
  for (const std::string& name : gone) tenure.streams.erase(name);
  rank_sync_candidates(active);
  if (tenure.active_streamed_at == BootTime{}) tenure.active_streamed_at = now;  // nobody could stream while the server started
  for (const std::string& name : active) tenure.active_streamed_at = std::max(tenure.active_streamed_at, tenure.streams.at(name).last_streaming);
  if (active.empty() && !tenure.active_empty) tenure.active_since_empty = now;
  tenure.active_empty = active.empty();
  return active;
}

// The lease time counts from the end of the last stream: a standby's time to connect again is part of it. No promise rests on this
// wait, for the compare on `sync` decides between a leader that goes on alone and voters that elect (W6).
BootTime Core::Impl::commits_alone_from() const {
  return std::max({tenure.active_streamed_at, tenure.active_since_empty - b.reconnect_grace, tenure.since}) + b.ttl;
}

void Core::Impl::watch_sole_standby() {
  tenure.sole_standby_silent = false;
  const Duration failure_timeout = configured_failure_timeout();
  if (config().sole_standby_timeout == Duration{} || failure_timeout == Duration{} || config().synchronous_mode_strict || !disk.record) return;
  const std::optional<std::string> name = sole_standby_of(c(), v->data_servers.value_or(disk.record->members), self.name);
  if (!name) return;
  // A standby that cannot reach the primary, but is running, has to be able to take over first.
  const auto suspicion = c().suspects.find(*name);
  if (suspicion != c().suspects.end() && suspicion->second.value.term == current_term()) return sole_standby.responded(*name, now);
  SoleStandby::Input input{*name, std::max(config().sole_standby_timeout, 2 * failure_timeout), {}, pg().answers->flush_lsn};
  for (const model::ReplicationRow& row : pg().answers->replication) {
    if (row.application_name == *name) input.confirmed = std::max(input.confirmed.value_or(Lsn{}), row.flush);
  }
  SoleStandby::Watch watch = sole_standby.watch(input, now);
  wake(watch.next);
  if (watch.ping) emit(std::move(*watch.ping), "the only standby has not answered a heartbeat");
  if (watch.overdue) observe(200ms);
  tenure.sole_standby_silent = watch.silent;
  if (watch.silent) tenure.streams.erase(*name);  // its WAL sender remains until wal_sender_timeout
}

SyncInput Core::Impl::sync_input() {
  SyncInput in;
  in.mode = config().synchronous_mode;
  // A server that was there before its cluster waits for nobody before the first standby has come.
  const bool alone_so_far = pg().newcomer.started_elsewhere && pg().loaded->sync_names.kind == SyncNames::Kind::none;
  in.strict = config().synchronous_mode_strict && !(alone_so_far && (!c().sync || c().sync->value.standbys.empty()));
  in.node_count = sync_node_count();
  in.self = self.name;
  if (c().sync) in.sync = c().sync->value;
  in.loaded = pg().loaded->sync_names;
  in.insert_lsn = pg().answers->insert_lsn;
  in.rows = pg().answers->replication;
  in.active = active_members();
  for (const auto& [name, member] : c().members) {
    in.leaving = in.leaving || (member.value.leaving_sync && in.sync && in.sync->standbys.contains(name));
  }
  // Who has said that it leaves is not waited for.
  const bool all_leave = in.sync && !in.sync->standbys.empty() && std::ranges::all_of(in.sync->standbys, [&](const std::string& name) {
    auto member = c().members.find(name);
    return member != c().members.end() && member->second.value.leaving_sync;
  });
  in.may_degrade = !in.active.empty() || all_leave || tenure.sole_standby_silent || now >= commits_alone_from();
  if (!in.may_degrade) wake(commits_alone_from());
  return in;
}

// A step of the sync set; `unchanged` is what a write of `sync` compares.
void Core::Impl::carry_out(const SyncStep& step, const std::vector<Compare>& unchanged, PgConfig& want) {
  switch (step.what) {
    case SyncStep::What::nothing:
      break;
    case SyncStep::What::wait:
      observe(50ms);
      break;
    case SyncStep::What::set_names:
      want.sync_names = step.names;
      break;
    case SyncStep::What::write_sync:
      if (step.sync.leader.empty()) {
        emit(Txn{unchanged, {}, {Key{KeyKind::sync, {}}}}, step.reason, TxnFor::sync_write);
      } else {
        emit(Txn{unchanged, {Write{Key{KeyKind::sync, {}}, step.sync, 0}}, {}}, step.reason, TxnFor::sync_write);
      }
      if (rules.q6_every_possible_sync) tenure.support.sync.propose(d.actions.back().id, step.sync);
      observe(20ms);
      break;
    case SyncStep::What::probe:
      emit(ProbeSync{}, step.reason);
      break;
    case SyncStep::What::write_wal:
      observe(20ms);
      if (now >= upkeep.wal_written_at + waits::kRetrySoon) {
        upkeep.wal_written_at = now;
        emit(WriteWal{}, step.reason);
      }
      wake(now + 20ms);
      break;
  }
}

void Core::Impl::keep_sync(PgConfig& want) {
  if (!sync_wanted() && !sync_active() && pg().loaded->sync_names.kind == SyncNames::Kind::none) return;
  if (!dcs_ready() || !local_ready()) {
    observe(20ms);
    return;
  }
  if (pg().on_disk.sync_names != pg().loaded->sync_names) {  // either may be in force somewhere: nothing is decided between
    observe(20ms);
    return;
  }
  // Nothing is acknowledged in a term that no disk could date, should etcd lose its data (D2).
  if (rules.d2_all_members && c().term && (!disk.record || disk.record->term < c().term->value.term)) {
    d.state = "recording the cluster's term before acknowledging writes";
    return observe(10ms);
  }
  std::vector<Compare> unchanged;
  if (rules.w6_takeover_writes_sync) unchanged.push_back(Compare{Key{KeyKind::leader, {}}, Compare::What::mod, lease.lock_mod()});
  // A member that has seen etcd replaced asks whether `sync` is what this leader means: the answer is to write it (W13).
  for (const auto& [name, member] : c().members) {
    if (member.value.etcd_reset && c().sync && member.mod > c().sync->mod) upkeep.rewrite_sync = true;
  }
  auto sync_unchanged = Compare{Key{KeyKind::sync, {}}, Compare::What::mod, c().sync ? c().sync->mod : 0};
  unchanged.push_back(sync_unchanged);
  if (upkeep.rewrite_sync && rules.y4_restart_unconfirmed) {
    if (!c().sync) {
      upkeep.rewrite_sync = false;
      return;
    }
    emit(Txn{unchanged, {Write{Key{KeyKind::sync, {}}, c().sync->value, 0}}, {}},
         "invalidating unacknowledged etcd writes", TxnFor::sync_write);
    sync.restart(SyncDuty::Postmaster::same);
    return;
  }
  const SyncInput in = sync_input();
  SyncStep step = sync.next(in);
  if (tenure.sole_standby_silent) step.reason += " (the other data server was silent for sole_standby_timeout)";
  // A walsender that has read a new list releases waiting commits only at its standby's next reply. Without new WAL that
  // one comes after wal_receiver_status_interval (10 s), and while everybody waits there is no new WAL.
  bool confirmed_before = upkeep.sync_confirmed;
  upkeep.sync_confirmed = sync.confirmed();
  if (upkeep.sync_confirmed && !confirmed_before && in.loaded.kind != SyncNames::Kind::none) {
    emit(WriteWal{}, "waking up waiting commits");
  }
  carry_out(step, unchanged, want);
}

void Core::Impl::end_doubles() {
  if (!rules.w9_no_clone_of_voter) return;
  std::map<std::string, int> newest;
  for (const model::ReplicationRow& row : pg().answers->replication) {
    if (!c().members.contains(row.application_name)) continue;
    auto [it, is_new] = newest.try_emplace(row.application_name, row.pid);
    if (is_new) continue;
    int older = std::min(it->second, row.pid);
    it->second = std::max(it->second, row.pid);
    emit(EndWalsender{older, row.application_name + " is connected twice"}, "duplicate replication connection of a member");
    return;
  }
}

// What an open leader keeps in order beside: users, pooler's role, slots, checkpoint after promotion, status, history.
void Core::Impl::housekeeping() {
  if (local_ready()) {
    if (users_missing()) {
      emit(CreateUsers{}, "the cluster was just created");
    } else if (keep_slots(true)) {
    } else if (pg().loaded && !pg().loaded->gate_closed) {
      // Somebody's function in its place may not let itself be replaced: asking twice a second would fill the logs.
      if (!pg().answers->pooler_auth_present && now >= std::max(tenure.since + waits::kClientsReturn, tenure.pooler_auth_at + waits::kRetryLater)) {
        tenure.pooler_auth_at = now;
        emit(EnsurePoolerAuth{}, "the pooler's role or function is missing or incorrect");
      }
    }
  }
  // Not while clients wait: it has the disk and the checkpointer to itself for its time.
  const bool serves = (pg().loaded && !pg().loaded->gate_closed) || now >= tenure.since + waits::kGateOpens;
  if (serves && !tenure.checkpoint_done && !tenure.checkpoint_asked && !under_way<Checkpoint>()) {
    tenure.checkpoint_asked = true;
    emit(Checkpoint{}, "after promotion, so that pg_rewind sees the new timeline");
  }
  if (local_ready()) keep_history_files();
  if (local_ready()) end_doubles();
  if (pg().novote && pg().loaded && !pg().loaded->gate_closed && local_ready()) emit(ClearNovote{}, "this member is the leader, so its data is authoritative");
  keep_cluster_keys(serves);
}

void Core::Impl::keep_cluster_keys(bool with_history) {
  if (!dcs_ready()) return;
  std::string system_id = pg().control ? fmt::format("{}", pg().control->system_id) : "";
  if (!system_id.empty() && (!c().initialize || c().initialize->value.empty())) {
    emit(Txn{{Compare{Key{KeyKind::leader, {}}, Compare::What::mod, lease.lock_mod()}},
             {Write{Key{KeyKind::initialize, {}}, system_id, 0}},
             {}},
         "the system identifier was missing", TxnFor::upkeep);
    return;
  }
  if (!c().config) {
    emit(Txn{{Compare{Key{KeyKind::config, {}}, Compare::What::create, 0}}, {Write{Key{KeyKind::config, {}}, PutBootstrapConfig{}, 0}}, {}},
         "the dynamic configuration was missing", TxnFor::upkeep);
    return;
  }
  if (keep_failsafe_key()) return;
  if (with_history && write_history()) return;
  if (now >= upkeep.status_at + b.publish_every) {
    const model::Status status = slots.planner.status(slots_input(true));
    upkeep.status_at = now;
    if (!c().status || !(c().status->value == status)) {
      emit(Txn{{}, {Write{Key{KeyKind::status, {}}, status, 0}}, {}}, "status", TxnFor::status);
    }
  }
}

}  // namespace pgdba::ha
