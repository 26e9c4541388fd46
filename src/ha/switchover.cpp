// Planned change of primary, and the shutdown of an agent (section 7).
//
// Invariant: after our primary was stopped for a switchover, either the candidate takes the lock in a transaction that
// compares the switchover key, or we set that key to `aborted` by compare-and-swap first and only then start again (S1).
// Order: checks, CHECKPOINT while traffic flows, publish, poolers prepare and drain, fast stop (only if it fits the time that
// poolers hold, S3), shutdown LSN, the candidate takes the lock. The stop of a leader's agent goes the same way, except that
// nothing calls it off: what is still open after the grace ends with the server. Open transactions do not cancel a request
// with terminate_clients either.
#include <algorithm>
#include <tuple>
#include <fmt/format.h>

#include "ha/impl.h"
#include "ha/topology.h"
#include "model/tags.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;
using State = model::Switchover::State;

// Whoever streamed to the end and may lead. They all have the shutdown record, or will have it, so failover_priority decides.
std::string Core::Impl::last_standby() const {
  BootTime newest = now - waits::kStreamedLately;
  for (const auto& [name, stream] : tenure.streams) newest = std::max(newest, stream.last_streaming);
  std::string best;
  for (const auto& [name, member] : c().members) {
    auto stream = tenure.streams.find(name);
    if (!may_take_over(name, member.value) || stream == tenure.streams.end() || stream->second.last_streaming + waits::kStreamedToTheEnd < newest) continue;
    if (best.empty() || member.value.tags.failover_priority > c().members.at(best).value.tags.failover_priority) best = name;
  }
  return best;
}

// What a leader does before its agent ends. Whoever stops a service waits for it, and kills it after a while.
bool Core::Impl::hand_over_to_leave() {
  std::string refusal;
  if (now >= orders.shutdown->since + waits::kHandOverToLeave || (leads_by_consent() && now >= c().as_of + b.ttl / 4)) return false;
  if (!dcs_ready() || pg().measured_at < orders.shutdown->since) return true;
  const std::string candidate = pick_candidate("", refusal);
  if (candidate.empty()) {
    if (!standby_catches_up()) return false;
    lead();
    return true;
  }
  if (!draining.checkpointed && now < orders.shutdown->since + waits::kCheckpointBeforeLeaving) {
    if (!under_way<Checkpoint>()) emit(Checkpoint{.before_hand_over = true}, "before handing over, while clients are still served");
    lead();
    return true;
  }
  begin_switchover(candidate, false);
  return true;
}

// A server whose pg_control says "shut down" has no backend left and can acknowledge nothing, whoever owns the lock: W11 does
// not want its immediate stop, no deadline has to be kept, and it may archive what waits. Unless somebody waits for this
// member: then it ends, and the agent archives the rest (pg/archive/archive.h) beside a standby that streams.
void Core::Impl::end_archiving_when_needed() {
  if (pg().process != model::PgProcess::stopping || !pg().wal_end || orders.shutdown || owner()) return;
  if (!c().leader) return stop_now("no leader; aborting WAL archiving to join the election");
  const std::string leader = leader_name();
  const long others = std::ranges::count_if(c().members, [&](const auto& m) {
    return m.first != self.name && m.first != leader && m.second.value.state == model::PgState::running && model::may_be_synchronous(m.second.value.tags);
  });
  if (!sync_wanted() || others >= sync_node_count()) return;
  // A command that is cut off may leave half a file in the archive.
  const BootTime until = leader_seen_first(c().term ? c().term->value.term : 0) + waits::kArchiveCommand;
  if (now >= until) return stop_now(fmt::format("writes on {} are waiting for this member; the agent will archive the remaining WAL", leader));
  wake(until);
}

std::string Core::Impl::pick_candidate(const std::string& wanted, std::string& refusal) {
  std::string best;
  std::tuple<int, bool, uint64_t> best_rank;  // the greater failover_priority first, then pgdba before Patroni, then the smaller lag
  if (!wanted.empty() && !c().members.contains(wanted)) {
    refusal = "candidate does not exist";
    return {};
  }
  if (draining.to_reach_at == BootTime{} && pg().answers) draining.to_reach = pg().answers->insert_lsn, draining.to_reach_at = now;
  draining.behind = false;
  bool sync_only = sync_wanted() && sync_active() && !c().sync->value.standbys.empty();
  // A manual failover and the stop of an agent proceed despite obstacles.
  const bool checks_obstacles = draining.checkpointed && !orders.shutdown && c().failover && !c().failover->value.leader.empty();
  for (const auto& [name, member] : c().members) {
    if (name == self.name || (!wanted.empty() && name != wanted)) continue;
    const model::Member& m = member.value;
    auto rows = pg().answers ? pg().answers->replication : std::vector<model::ReplicationRow>{};
    auto row = std::ranges::find_if(rows, [&](const auto& r) { return r.application_name == name && r.state == "streaming"; });
    std::string why;
    if (!m.tags.may_lead()) {
      why = "cannot be promoted (nofailover)";
    } else if (sync_only && wanted.empty() && !c().sync->value.standbys.contains(name)) {
      why = "is not synchronous";
    } else if (m.leaving_sync) {
      why = "is about to be stopped or reinitialized";
    } else if (peer_watchdog_failed(name)) {
      why = "is not watchdog capable";
    } else if (checks_obstacles && v->switchover_obstacles.contains(name)) {
      why = "could not serve as the primary: " + v->switchover_obstacles.at(name);
    } else if (row == rows.end()) {
      why = "does not stream from the leader";
      if (!relay_chain(c(), name, m.tags).relays.empty() && needs_direct_stream(c(), config(), name, m.tags)) draining.behind = true;
    } else if (uint64_t lag = lag_bytes(pg().answers->insert_lsn, row->flush); lag > config().maximum_lag_on_failover && row->flush < draining.to_reach) {
      draining.behind = true;
      why = fmt::format("is {} bytes behind and has not caught up in {} s: try again when it has caught up, or under a lower write load", lag,
                        std::chrono::round<std::chrono::seconds>(now - draining.to_reach_at).count());
    } else if (std::tuple rank(-m.tags.failover_priority, !m.runs_pgdba(), lag); best.empty() || rank < best_rank) {
      best = name;
      best_rank = rank;
    }
    if (!why.empty()) refusal = fmt::format("{} {}", name, why);
  }
  if (best.empty() && refusal.empty()) refusal = "cluster does not have members except leader";
  return best;
}

// After pick_candidate() has found nobody: it is only for what a standby has not received yet, and there is time for that.
bool Core::Impl::standby_catches_up() {
  observe(50ms);
  return draining.behind && now < draining.to_reach_at + waits::kCandidateCatchesUp;
}

void Core::Impl::clear_failover_key(const std::string& why) {
  if (!c().failover || !c().failover->value.present() || !dcs_ready()) return;
  emit(Txn{{Compare{Key{KeyKind::failover, {}}, Compare::What::mod, c().failover->mod}},
           {Write{Key{KeyKind::failover, {}}, model::FailoverRequest{}, 0}},
           {}},
       why, TxnFor::upkeep);
}

// A transaction that poolers drain cannot end while its commit waits for names that nobody has (Y3), as under an agent that has just started.
void Core::Impl::release_commits() {
  if (!sync_wanted() || !pg().loaded) return;
  if (!sync.confirmed() || pg().loaded->sync_names.names.contains(std::string(model::kSyncPlaceholder))) lead();
}

// Our switchover is published: poolers drain, then our primary stops. True: it has the step.
bool Core::Impl::drain() {
  const model::Switchover& s = c().switchover->value;
  d.state = fmt::format("switchover to {}: draining", s.to);
  observe(20ms);
  if (!dcs_ready()) return true;
  if (draining.since == BootTime{}) {  // published by an agent before us: nobody knows what it waited for
    abort_switchover("the agent that started the switchover has exited");
    return true;
  }
  std::string refusal;
  // Whoever ends a service kills it after a while.
  const BootTime held_from = draining.since + std::chrono::milliseconds(s.notice_ms);
  const BootTime grace_ends = held_from + (orders.shutdown ? std::min(draining.grace, b.switchover_grace) : draining.grace);
  const bool grace_over = now >= grace_ends;
  if (pick_candidate(s.to, refusal).empty()) {
    if (draining.behind && !grace_over) return true;
    return !abort_switchover(refusal);
  }
  if (auto waits_for = undrained_pooler(grace_over)) {
    // A transaction that a pooler interrupts can be recovered, unlike one that the shutdown terminates.
    const BootTime until = grace_ends + (draining.terminate_clients && !orders.shutdown ? waits::kPoolersTerminate : Duration{});
    if (now < until) {
      release_commits();
      wake(grace_over ? until : grace_ends);
      return true;
    }
    if (!orders.shutdown && !draining.terminate_clients) {
      const std::string& clients = c().poolers.at(*waits_for).value.blocked_by;
      abort_switchover(fmt::format("transactions were still open after the grace period, through pooler {}{}{}", *waits_for, clients.empty() ? "" : ": ", clients));
      return true;
    }
  }
  if (!orders.shutdown && now + b.fast_stop >= draining.since + std::chrono::milliseconds(s.hold_ms)) {
    abort_switchover("not enough time left to stop PostgreSQL before poolers stop holding clients");
    return true;
  }
  if (!local_ready()) return true;
  tenure.planned_stop = true;
  draining.offered_at = {};
  emit(StopPg{StopPg::Mode::fast, primary_stop_budget(b.fast_stop)}, fmt::format("switchover to {}", s.to));
  return true;
}

// Of an operator, for this leader, and it is time.
bool Core::Impl::request_is_due(const model::FailoverRequest& r) {
  if (!dcs_ready()) return false;
  if (!r.leader.empty() && r.leader != self.name) {
    clear_failover_key(fmt::format("the request names {} as leader, but the leader is {}", r.leader, self.name));
    return false;
  }
  if (r.candidate == self.name) {
    clear_failover_key("I am already the leader");
    return false;
  }
  const bool called_off = draining.first.first == c().failover->mod && c().switchover && c().switchover->value.state == State::aborted;
  if (called_off && now >= draining.first.second + waits::kSwitchoverBeginsAgain) {
    clear_failover_key("the switchover was canceled");
    return false;
  }
  if (r.scheduled_at) {
    if (config().pause) return false;
    if (*r.scheduled_at > v->wall) {
      wake(now + std::min<Duration>(std::chrono::duration_cast<Duration>(*r.scheduled_at - v->wall), 1s));
      return false;
    }
    if (v->wall - *r.scheduled_at > waits::kScheduleOverdue + b.ttl) {
      clear_failover_key("the scheduled time is too far in the past");
      return false;
    }
  }
  // How far the candidates are is judged by a reading that is newer than the request: on an older one a leader stopped for a
  // candidate that was 20 MB behind.
  if (pg().measured_at < etcd.failover_seen.second) {
    observe(10ms);
    return false;
  }
  return true;
}

void Core::Impl::refuse_switchover(const std::string& candidate, const std::string& refusal) {
  // With the reason, which REST tells whoever asked.
  model::Switchover refused;
  refused.state = State::aborted;
  refused.refused = true;
  refused.from = self.name;
  refused.to = candidate;
  refused.term = newest_term;
  refused.reason = refusal;
  emit(Txn{{Compare{Key{KeyKind::failover, {}}, Compare::What::mod, c().failover->mod},
            Compare{Key{KeyKind::switchover, {}}, Compare::What::mod, c().switchover ? c().switchover->mod : 0}},
           {Write{Key{KeyKind::failover, {}}, model::FailoverRequest{}, 0}, Write{Key{KeyKind::switchover, {}}, refused, 0}},
           {}},
       "switchover refused: " + refusal, TxnFor::upkeep);
}

bool Core::Impl::switchover_duty() {
  // before_stop can take long, and the stop cannot be revoked. A reading from before its end still shows the server running.
  if (tenure.planned_stop && (under_way<StopPg>() || pg().measured_at < given.local_done_at)) {
    d.state = "stopping for a switchover";
    return true;
  }
  if (held_for_restart()) {
    if (orders.shutdown) abort_switchover("the agent is shutting down");
    return orders.shutdown.has_value();
  }
  bool ours = c().switchover && c().switchover->value.from == self.name && c().switchover->value.term == newest_term &&
              c().switchover->value.state == State::draining;
  if (ours) return drain();
  if (dcs_ready()) draining.since = {};  // not while what we have just published is not in the view yet
  if (orders.shutdown) return hand_over_to_leave();
  if (!c().failover || !c().failover->value.present()) {
    draining.checkpointed = false;
    draining.to_reach_at = {};
    return false;
  }
  const model::FailoverRequest& r = c().failover->value;
  if (!request_is_due(r)) return false;
  std::string refusal;
  std::string candidate;
  if (config().pause && r.candidate.empty()) {
    refusal = "switchover is possible only to a specific candidate in a paused state";
  } else {
    candidate = pick_candidate(r.candidate, refusal);
  }
  if (candidate.empty()) {
    if (standby_catches_up()) return false;
    refuse_switchover(r.candidate, refusal);
    return false;
  }
  if (!draining.checkpointed) {
    if (!under_way<Checkpoint>()) emit(Checkpoint{.before_hand_over = true}, "before the switchover, while clients are still served");
    return false;
  }
  begin_switchover(candidate, true);
  return true;
}

// In pause nothing is done by itself, but a switchover, restart or reinitialization is a person's order, and half of one is
// an outage: while it is on its way, those who have a part in it act as if there were no pause. In a switchover these are the
// old leader and the candidate from its publication on, and after the take-over everybody who is not yet on the new timeline:
// the new primary needs its standbys. It is over when this member serves as the primary, or streams from the new one. What etcd has on
// record and our own timeline tell that, so an agent that was restarted in between goes on with it. A switchover whose take-over came
// before the pause counts only for a while.
void Core::Impl::note_switching() {
  if (orders.shutdown && paused() && !exiting) {
    emit(Exit{0}, "paused: leaving PostgreSQL and the leader lock unchanged");
    exiting = true;
    d.state = "stopped";
    return;
  }
  if (config().pause && mixed.termless && requested_candidate() == self.name) {
    orders.under_way = true;
    return;
  }
  if (!config().pause || !c().term) {
    orders.under_way = false;
    return;
  }
  const model::TermRecord& t = c().term->value;
  const bool is_open = c().switchover && c().switchover->value.term == t.term && c().switchover->value.from == t.leader &&
                       (c().switchover->value.state == State::draining || c().switchover->value.state == State::stopped);
  bool part = is_open && (c().switchover->value.from == self.name || c().switchover->value.to == self.name);
  if (t.cause == "switchover" || t.cause == "handover" || t.cause == "recovery") {
    const bool fresh = !c().config || c().config->mod < c().term->mod || now < leader_seen_first(t.term) + waits::kSwitchoverBeforePause;
    // Stopped, pg_control tells of the last checkpoint only; the history file comes with the timeline.
    const bool on_it = running() ? pg().answers->timeline >= t.timeline
                                 : !present() || pg().control->timeline >= t.timeline || pg().timeline_starts.contains(t.timeline);
    const bool named = t.leader == self.name || t.from == self.name;
    part = part || (fresh && !on_it && (named || (running() && pg().answers->in_recovery)));
  }
  if (in_standby_term() && c().failover && !c().failover->value.scheduled_at && !c().failover->value.candidate.empty()) {
    part = part || t.leader == self.name || c().failover->value.candidate == self.name;
  }
  if (orders.restart.request && c().leader) part = true;
  const bool requested = c().leader && c().failover && c().failover->value.candidate == self.name && !c().failover->value.scheduled_at;
  if (requested && !relay_chain(c(), self.name, self.tags).relays.empty()) part = true;  // it must leave its cascade first
  if (orders.reinitialize && c().leader && c().leader->value != self.name) part = true;
  if (part) {
    orders.under_way = true;
    return;
  }
  if (!orders.under_way || !running() || !pg().loaded || pg().loaded->gate_closed || !local_ready()) return;
  // Nobody leads any more, and nothing of the order is left to do: the pause holds.
  if (!c().leader && pg().answers->in_recovery && !v->freeze_record && !freeze) orders.under_way = false;
  const bool leads = owner() && (!pg().answers->in_recovery || in_standby_term());
  const bool follows = c().leader && c().leader->value != self.name && pg().answers->streaming_from == (sources.relay.empty() ? c().leader->value : sources.relay) &&
                       pg().answers->streaming_timeline >= t.timeline && !v->freeze_record && !freeze;
  if (leads || follows || pg().loaded->upstream == model::PgConfig::Upstream::archive) orders.under_way = false;
}

void Core::Impl::begin_switchover(const std::string& candidate, bool by_failover_key) {
  model::Switchover s;
  s.state = State::draining;
  s.from = self.name;
  s.to = candidate;
  s.term = newest_term;
  s.reason = fmt::format("switchover: the agent of {} was stopped", self.name);
  if (by_failover_key) {
    if (draining.first.first != c().failover->mod) draining.first = {c().failover->mod, now};
    const std::string& who = c().failover->value.asked_by;
    s.reason = fmt::format("switchover from {}, requested by {}", self.name, who.empty() ? "an operator" : who);
  }
  draining.grace = std::max(v->drain_timeout.value_or(b.switchover_grace), waits::kPoolersHold);
  if (candidate != self.name) s.notice_ms = to_ms(waits::kPoolersPrepare);  // no connection outlives a restart
  draining.terminate_clients = by_failover_key && c().failover->value.terminate_clients;
  s.hold_ms = s.notice_ms + to_ms(draining.grace + b.fast_stop + waits::kHoldAfterStop);
  if (draining.terminate_clients) s.hold_ms += to_ms(waits::kPoolersTerminate);
  draining.poolers.clear();
  for (const auto& [id, pooler] : c().poolers) draining.poolers.insert(id);
  draining.since = now;
  draining.to_reach_at = {};
  draining.checkpointed = false;
  std::vector<Compare> compares = {Compare{Key{KeyKind::leader, {}}, Compare::What::mod, lease.lock_mod()},
                                   Compare{Key{KeyKind::switchover, {}}, Compare::What::mod, c().switchover ? c().switchover->mod : 0}};
  if (by_failover_key) compares.push_back(Compare{Key{KeyKind::failover, {}}, Compare::What::mod, c().failover->mod});
  emit(Txn{compares, {Write{Key{KeyKind::switchover, {}}, s, 0}}, {}}, fmt::format("switchover to {}", candidate), TxnFor::switchover);
}

// One that was registered at publication, is not gone with its lease and has not said that it is drained. After the grace one
// that has said nothing at all since the publication is not counted: a pooler that lives says that it holds when the notice is
// over, and the key of one that was killed stays until its lease ends, which may be long after.
std::optional<std::string> Core::Impl::undrained_pooler(bool grace_over) {
  for (const std::string& id : draining.poolers) {
    auto pooler = c().poolers.find(id);
    if (pooler == c().poolers.end()) continue;
    const bool answered = pooler->second.mod > c().switchover->mod;
    const bool drained = answered && pooler->second.value.state == model::PoolerRecord::State::drained;
    if (!drained && (answered || !grace_over)) return id;
  }
  return std::nullopt;
}

// Our postgres was stopped on purpose. Offer the lock; when nobody takes it, take the offer back and start again, or let
// the lock go when this agent ends.
void Core::Impl::pass_lock() {
  say(Situation::hands_over);
  observe(10ms);
  // It ended with a PANIC: nobody may take over by a position that this disk tells (H4).
  if (stopped() && wal_may_be_incomplete()) {
    if (dcs_ready() && pg().all_dead && abort_switchover("PostgreSQL exited with a WAL-related PANIC")) release_lock("PostgreSQL exited with a WAL-related PANIC");
    return;
  }
  // While it is only ending (7.4) nobody can write there any more, and whoever takes the lock has the shutdown record.
  const bool ending = !stopped() && pg().wal_end;
  if (ending) writability.may_write = false;  // the guardian need not end it at the deadline
  if (!dcs_ready() || (!ending && (!pg().all_dead || !local_ready()))) return;
  if (!pg().wal_end) {
    // Without that position no member can be offered the lock, and an exiting agent cannot wait for a repair.
    const std::string why = "the agent is shutting down and could not read local WAL";
    if (!orders.shutdown || retry.measure_at <= orders.shutdown->since) return measure("end of the shutdown record");
    if (abort_switchover(why)) release_lock(why);
    return;
  }
  bool have = c().switchover && c().switchover->value.from == self.name && c().switchover->value.term == newest_term;
  State state = have ? c().switchover->value.state : State::aborted;
  if (draining.offered_at == BootTime{}) {
    model::Switchover s;
    if (have && state == State::draining) {
      s = c().switchover->value;
    } else {
      // A shutdown: nobody was chosen yet. Whoever streamed last and may lead.
      s.from = self.name;
      s.term = newest_term;
      s.handover = true;
      s.hold_ms = 3000;
      s.reason = fmt::format("switchover: the agent of {} was stopped", self.name);
      s.to = last_standby();
    }
    draining.offered_at = now;
    if (!s.to.empty()) {
      s.state = State::stopped;
      s.shutdown_lsn = pg().wal_end->lsn;
      emit(Txn{{Compare{Key{KeyKind::leader, {}}, Compare::What::mod, lease.lock_mod()},
                Compare{Key{KeyKind::switchover, {}}, Compare::What::mod, c().switchover ? c().switchover->mod : 0}},
               {Write{Key{KeyKind::switchover, {}}, s, 0}},
               {}},
           fmt::format("stopped at {}; {} may take the lock", format_lsn(pg().wal_end->lsn), s.to), TxnFor::switchover);
      return;
    }
  }
  bool offered = have && state == State::stopped;
  if (offered && now < draining.offered_at + waits::kCandidateTakesLock) {
    d.state = fmt::format("stopped; waiting for {} to take the lock", c().switchover->value.to);
    wake(draining.offered_at + waits::kCandidateTakesLock);
    if (runs_patroni(c().switchover->value.to)) release_to_patroni();
    return;
  }
  if (!abort_switchover("the candidate did not take the lock")) return;
  if (c().failover && c().failover->value.present()) return clear_failover_key("the switchover was aborted");
  if (orders.shutdown) return release_lock("the agent is shutting down and no other member could take over");
  if (!stopped()) return stop_now("aborting WAL archiving to restart PostgreSQL");  // then it goes on with that
  start_as_primary("the switchover was aborted");
}

// Replaces the fence and every duty, because it stops PostgreSQL in any case.
void Core::Impl::finish_overdue_shutdown() {
  const bool exited = orders.shutdown_deadline.server_exited();
  d.situation = Situation::shuts_down;
  d.state = "the shutdown did not complete in time";
  observe(20ms);
  wake(now + 100ms);
  switch (orders.shutdown_deadline.next_step(now, lease.owns_lock())) {
    case ShutdownDeadline::Step::stop_server:
      if (pg().measured_at >= given.local_done_at) stop_now(d.state);
      break;
    case ShutdownDeadline::Step::release_lock:
      if (lane_idle(Lane::dcs) && c().as_of < given.read_after) emit(ReadCluster{}, "an etcd write failed or received no response");
      if (!owner() || abort_switchover(d.state)) release_lock(d.state);
      break;
    case ShutdownDeadline::Step::exit:
      emit(Exit{exited ? 0 : 1}, d.state + (exited ? "; PostgreSQL has stopped" : ", and PostgreSQL processes may remain"));
      exiting = true;
      break;
  }
}

// A stopping agent hands over at once if it leads; a standby leaves the sync set first.
void Core::Impl::shut_down() {
  auto leave = [&](const std::string& why) {
    emit(Exit{0}, why);
    exiting = true;
    d.state = "stopped";
  };
  // A leader in the middle of a switchover hands over as it would without the pause.
  if (config().pause && !(orders.under_way && owner())) return leave("paused: leaving PostgreSQL and the leader lock unchanged");
  observe(20ms);
  wake(now + 100ms);
  // Whoever waits for etcd here waits for ever. The lease of the lock is over by now, and an agent may die at any time.
  bool etcd_is_away = now >= orders.shutdown->since + waits::kEtcdReturns && now >= c().as_of + (leads_by_consent() || bound_by_consent() ? b.ttl / 4 : b.ttl);
  if (stopped() && etcd_is_away && local_ready()) return leave("PostgreSQL is stopped, and etcd is unreachable");
  bool announced = c().intents.contains(self.name) || orders.shutdown->force;
  Duration fast = orders.shutdown->force ? Duration(0) : b.fast_stop;
  if (owner() && in_standby_term()) release_lock("the agent is shutting down");
  if (owner() && !in_standby_term()) {
    if (stopped() || (tenure.led && tenure.planned_stop && pg().wal_end)) {
      if (!tenure.led) {
        if (pg().all_dead) release_lock("the agent is shutting down");
        return;
      }
      tenure.planned_stop = true;
      pass_lock();
      return;
    }
    if (!running() || pg().answers->in_recovery) {  // it was becoming a primary
      if (local_ready()) stop_now("the agent is shutting down");
      return;
    }
    // A planned switchover, in which no transaction fails, where there is somebody to hand over to and time for it.
    if (!orders.shutdown->force && switchover_duty()) return;
    d.state = "shutting down: no switchover candidate is available";
    if (!announced && dcs_ready() && now < orders.shutdown->since + waits::kIntentWritten) {
      emit(Txn{{}, {Write{Key{KeyKind::intent, self.name}, model::Intent{}, lease.id()}}, {}}, "announcing a planned shutdown", TxnFor::upkeep);
      return;
    }
    if (!announced && now < orders.shutdown->since + waits::kIntentWritten) return;
    if (local_ready()) {
      tenure.planned_stop = true;
      draining.offered_at = {};
      active_members();
      emit(StopPg{StopPg::Mode::fast, primary_stop_budget(fast)}, "the agent is shutting down");
    }
    return;
  }
  if (stopped()) {
    if (local_ready() && lane_idle(Lane::dcs)) return leave("PostgreSQL has stopped");
    if (under_way<Clone>() || under_way<Rewind>() || under_way<InitDb>()) emit(CancelJob{}, "the agent is shutting down");
    return;
  }
  bool listed = sync_active() && c().sync->value.standbys.contains(self.name) && c().leader;
  // Patroni reads the member keys once per cycle.
  const Duration dropped_within = runs_patroni(leader_name()) ? std::min<Duration>(2 * config().timings.loop_wait, 30s) : waits::kDroppedFromSync;
  if (listed && !orders.shutdown->force && now < orders.shutdown->since + dropped_within) {
    d.state = "shutting down: leaving the sync set";
    return;
  }
  if (local_ready()) {
    emit(StopPg{StopPg::Mode::fast, fast}, "the agent is shutting down");
  } else if (orders.shutdown->force) {
    stop_now("immediate agent shutdown requested");
  }
}

}  // namespace pgdba::ha
