#include "ha/core.h"

#include <algorithm>
#include <fmt/format.h>

#include "ha/impl.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;
using model::PgConfig;
using model::PgProcess;

Core::Impl::Impl(Self self_, Rules rules_)
    : self(std::move(self_)), rules(rules_), lease(rules), sync(rules), grantor(rules) {
  etcd.config = self.bootstrap_config;
  disk.record = self.record;
  b = budgets_for(model::adjust(etcd.config.timings, false).ttl);
}
Core::Impl::~Impl() = default;

Core::Core(Self self, Rules rules) : impl_(std::make_unique<Impl>(std::move(self), rules)) {}
Core::~Core() = default;
Decision Core::step(const View& view) { return impl_->step(view); }
void Core::set_self(Self self) {
  self.name = impl_->self.name;
  self.run_id = impl_->self.run_id;
  self.failsafe_consent = impl_->self.failsafe_consent;
  impl_->self = std::move(self);
}

bool Core::grant(const model::Heartbeat& heartbeat, BootTime now) {
  return heartbeat.to == impl_->self.name && impl_->grantor.receive(heartbeat, now);
}

Core::Status Core::status(BootTime now) const {
  Status s;
  s.deadline = impl_->deadline();
  s.leader = impl_->lease.owns_lock() && s.deadline && now < *s.deadline;
  if (s.leader) s.supported_until = impl_->supported_until(now);
  s.situation = impl_->d.situation;
  s.cannot_reach_leader = impl_->grantor.link().broken(now);
  const bool consents = now < impl_->consent.until;
  s.failsafe_active = (consents && impl_->consent.request) || (s.leader && now < impl_->tenure.failsafe.active_until);
  s.failsafe_consent = consents ? impl_->consent.longest : impl_->self.failsafe_consent;
  s.term = impl_->newest_term;
  s.frozen = impl_->freeze.has_value();
  s.role = impl_->member_key.value.role;
  return s;
}

template <class A>
ActionId Core::Impl::emit(A action, std::string reason, TxnFor purpose) {
  Body body = std::move(action);
  ActionId id = given.next_id++;
  Lane lane = lane_of(body);
  if (lane != Lane::memory) given.pending[id] = PendingAction{lane, body, purpose, now};
  d.actions.push_back(Action{id, std::move(body), std::move(reason)});
  return id;
}

template ActionId Core::Impl::emit(Answer, std::string, TxnFor);
template ActionId Core::Impl::emit(ApplyConfig, std::string, TxnFor);
template ActionId Core::Impl::emit(AttendPg, std::string, TxnFor);
template ActionId Core::Impl::emit(CancelJob, std::string, TxnFor);
template ActionId Core::Impl::emit(Checkpoint, std::string, TxnFor);
template ActionId Core::Impl::emit(ClearFreezeRecord, std::string, TxnFor);
template ActionId Core::Impl::emit(ClearNovote, std::string, TxnFor);
template ActionId Core::Impl::emit(Clone, std::string, TxnFor);
template ActionId Core::Impl::emit(CopySlots, std::string, TxnFor);
template ActionId Core::Impl::emit(CreateUsers, std::string, TxnFor);
template ActionId Core::Impl::emit(EndWalsender, std::string, TxnFor);
template ActionId Core::Impl::emit(EnsurePoolerAuth, std::string, TxnFor);
template ActionId Core::Impl::emit(Exit, std::string, TxnFor);
template ActionId Core::Impl::emit(FetchHistory, std::string, TxnFor);
template ActionId Core::Impl::emit(FindStarts, std::string, TxnFor);
template ActionId Core::Impl::emit(FinishRecovery, std::string, TxnFor);
template ActionId Core::Impl::emit(InitDb, std::string, TxnFor);
template ActionId Core::Impl::emit(KeepRecord, std::string, TxnFor);
template ActionId Core::Impl::emit(MarkNovote, std::string, TxnFor);
template ActionId Core::Impl::emit(MeasureWal, std::string, TxnFor);
template ActionId Core::Impl::emit(PingLeader, std::string, TxnFor);
template ActionId Core::Impl::emit(ProbeLink, std::string, TxnFor);
template ActionId Core::Impl::emit(ProbePeer, std::string, TxnFor);
template ActionId Core::Impl::emit(ProbeSync, std::string, TxnFor);
template ActionId Core::Impl::emit(Promote, std::string, TxnFor);
template ActionId Core::Impl::emit(ReadCluster, std::string, TxnFor);
template ActionId Core::Impl::emit(RecordTimeline, std::string, TxnFor);
template ActionId Core::Impl::emit(RequestConsent, std::string, TxnFor);
template ActionId Core::Impl::emit(Rewind, std::string, TxnFor);
template ActionId Core::Impl::emit(SendHeartbeat, std::string, TxnFor);
template ActionId Core::Impl::emit(SetDeadline, std::string, TxnFor);
template ActionId Core::Impl::emit(SkipTimelines, std::string, TxnFor);
template ActionId Core::Impl::emit(DiscardTimelines, std::string, TxnFor);
template ActionId Core::Impl::emit(StartPg, std::string, TxnFor);
template ActionId Core::Impl::emit(StopPg, std::string, TxnFor);
template ActionId Core::Impl::emit(SyncSlots, std::string, TxnFor);
template ActionId Core::Impl::emit(TendLogicalSlots, std::string, TxnFor);
template ActionId Core::Impl::emit(Txn, std::string, TxnFor);
template ActionId Core::Impl::emit(WriteFreezeRecord, std::string, TxnFor);
template ActionId Core::Impl::emit(WriteWal, std::string, TxnFor);

bool Core::Impl::lane_idle(Lane lane) const {
  return std::ranges::none_of(given.pending, [&](const auto& p) { return p.second.lane == lane; });
}

bool Core::Impl::local_ready() const { return lane_idle(Lane::local) && pg().measured_at >= given.local_done_at && now >= retry.local_at; }

bool Core::Impl::dcs_ready() const {
  return lane_idle(Lane::dcs) && c().revision >= given.seen_at_least && c().as_of >= given.read_after;
}

Decision Core::Impl::step(const View& view) {
  const bool first = v == nullptr;
  v = &view;
  now = view.now;
  const Situation before = std::exchange(d, Decision{}).situation;
  d.situation = before;
  d.wake_at = now + std::min<Duration>(b.ttl / 3, waits::kLongestSleep);
  d.observe_every = b.observe_every;
  if (exiting) return std::move(d);
  if (first) begin();
  if (!stopped()) {
    if (first || server.stopped_since != BootTime{}) server.started_since = now;
    server.stopped_since = {};
  } else if (server.stopped_since == BootTime{}) {
    server.stopped_since = now;
  }
  absorb();
  note_crashed_process();
  if (view.cluster) {
    note_cluster();
    note_patroni();
    keep_record();
    end_archiving_when_needed();
    note_switching();
    follow_replica_lease();
    lead_in_failsafe_mode();
  }
  if (auto body = lease.next(now, b)) lease.sent(emit(*body, "lease"), *body);
  if (now < retry.local_at) wake(retry.local_at);
  // An idle lane is not required, because a write to a hung disk never completes.
  const bool exited = stopped() && (pg().all_dead || !rules.g1_all_dead) && !under_way<StartPg>() && pg().measured_at >= given.local_done_at;
  if (view.cluster) orders.shutdown_deadline.update(view, exited);
  if (view.cluster && !exiting && orders.shutdown_deadline.overdue(now)) {
    finish_overdue_shutdown();
  } else if (fence()) {
    d.situation = Situation::demotes;
  } else if (keep_in_order()) {
    act_on_situation();
  }
  if (view.cluster) grantor.grant_from(oldest_term_to_grant());
  if (view.cluster) prepare_consent_reply();
  arm();
  order_hooks();
  wake(lease.wake_at(b));
  if (auto until = deadline(); until && writability.may_write) wake(*until - b.stop_budget);
  if (d.wake_at <= now) d.wake_at = now + 5ms;
  return std::move(d);
}

// An agent that starts beside a running PostgreSQL goes on with the lease, revision and term of the guardian's page: the
// proof that follows compares MOD and LEASE, so that a lock of another life is never taken for ours (L5).
void Core::Impl::begin() {
  newest_term = v->guardian_page.term;
  inherit_consent();
  if (stopped() || !v->guardian_page.guardian_alive) return;
  if (v->guardian_page.deadline || v->guardian_page.leader_mod != 0) {
    writability.may_write = true;
    writability.guardian_armed = v->guardian_page.deadline.has_value();
    writability.deadline = v->guardian_page.deadline;
    if (!writability.guardian_armed) writability.paused_lock = v->guardian_page.leader_mod;
    writability.by_name = !rules.l5_readopt_by_lease;
    if (writability.by_name) return;
    lease.adopt(v->guardian_page);
    tenure.led = true;
    upkeep.led_incarnation = pg().incarnation;
    upkeep.rewrite_sync = tenure.heartbeats.inherited_writes = tenure.failsafe.inherited = true;
    sync.restart(SyncDuty::Postmaster::same);
    tenure.since = now;
  }
}

bool Core::Impl::owner() const {
  return v->cluster && lease.owns_lock() && !lease.vanished() && c().leader && c().leader->value == self.name && c().leader->mod == lease.lock_mod();
}

void Core::Impl::stop_now(const std::string& why) {
  for (const auto& [id, p] : given.pending) {
    auto* stop = std::get_if<StopPg>(&p.body);
    if (stop && stop->mode == StopPg::Mode::immediate) return;
  }
  emit(StopPg{StopPg::Mode::immediate, {}}, why);
}

// Without an answer the files tell. A running primary has standby.signal again (G2), so pg_control has a word, too: a server
// that recovers says so there from its first moment on.
bool Core::Impl::may_be_a_primary() const {
  const bool unobserved = pg().query_timed_out || pg().access_refused;
  return !pg().standby_signal || (unobserved && pg().control && pg().control->state == model::ControlState::in_production);
}

// What must not go on, whatever else is under way. True: nothing else is decided in this step.
bool Core::Impl::fence() {
  if (stopped()) {
    // A reading that is older than the start of a primary must not disarm its guardian.
    if (local_ready()) writability.may_write = false;
  } else if (pg().answers ? !pg().answers->in_recovery : may_be_a_primary()) {
    writability.may_write = true;
  }
  if (v->cluster && (paused() || not_ours())) return false;
  // Started by hand behind our back, with the files of a server at rest (G2), or its guardian was killed and the kernel is
  // about to end it. What nobody can end in time is not steered, it is stopped; then it is ours to start.
  if (v->cluster && pg().process == PgProcess::running && !pg().guardian_alive && !(tenure.led && lease.owns_lock() && attach_guardian())) {
    stop_now("PostgreSQL is running without a guardian");
    d.state = "stopping a PostgreSQL server that was started outside pgdba";
    return true;
  }
  if (!writability.may_write || writability.by_name) return false;
  if (rules.w11_stop_at_other_owner && v->cluster && c().revision >= given.seen_at_least && c().leader && c().leader->value != self.name) {
    // One that has written its shutdown record ends by itself.
    const bool over = tenure.planned_stop && pg().process == PgProcess::stopping && pg().wal_end;
    if (!over) stop_now(fmt::format("{} owns the leader lock", c().leader->value));
    lease.forget_lock();
    d.state = "demoting: another member owns the leader lock";
    return true;
  }
  if (lease.lost()) {
    stop_now("the leader lock is lost");
    lease.forget_lock();
    d.state = "demoting: the leader lock is lost";
    return true;
  }
  if (tenure.failsafe.outage.abandoned_at) {
    d.state = "demoting self because DCS is not accessible and I was a leader";
    stop_now("etcd is unreachable, and not all members consent to failsafe mode");
    return true;
  }
  if (!lease.owns_lock() || !deadline() || now >= *deadline() - b.stop_budget) {
    stop_now(lease.owns_lock() ? "the leader lock could not be confirmed in time" : "running as a primary without the leader lock");
    d.state = "demoting: the leader lock is not confirmed";
    return true;
  }
  return fence_for_watchdog();
}

// The guardian must know every deadline before PostgreSQL can acknowledge under it, and none on a standby.
void Core::Impl::arm() {
  const bool idle = v->cluster && paused();
  bool starting_primary = false;
  for (const Action& a : d.actions) {
    auto* start = std::get_if<StartPg>(&a.body);
    starting_primary = starting_primary || (start && start->as_primary) || std::holds_alternative<Promote>(a.body);
  }
  bool want = (writability.may_write || starting_primary) && lease.owns_lock() && lease.deadline() && !idle;
  const model::Revision paused_lock = idle && writability.may_write && tenure.led ? lease.lock_mod() : 0;
  if (want && (!writability.guardian_armed || writability.deadline != deadline())) {
    writability.guardian_armed = true;
    writability.paused_lock = 0;
    writability.deadline = deadline();
    ActionId id = given.next_id++;
    SetDeadline set{deadline(), lease.deadline_lease(), lease.lock_mod(), newest_term};
    d.actions.insert(d.actions.begin(), Action{id, set, "the leader lock is confirmed until this deadline"});
  } else if ((writability.guardian_armed || writability.paused_lock != paused_lock) && (idle || (!writability.may_write && !starting_primary))) {
    writability.guardian_armed = false;
    writability.deadline.reset();
    writability.paused_lock = paused_lock;
    emit(paused_lock == 0 ? SetDeadline{} : SetDeadline{std::nullopt, lease.deadline_lease(), paused_lock, newest_term}, idle ? "paused" : "not a primary");
  }
  if (starting_primary) {
    writability.may_write = true;
  }
}

// What every situation wants: requests heard, our keys in etcd, nothing of a dead postmaster left. False: this step is over.
bool Core::Impl::keep_in_order() {
  if (!v->cluster) {
    d.situation = Situation::waits_for_etcd;
    d.state = "waiting for etcd";
    return false;
  }
  if (!lane_idle(Lane::dcs)) wake(now + 50ms);
  if (lane_idle(Lane::dcs) && c().as_of < given.read_after) emit(ReadCluster{}, "an etcd write failed or received no response");
  if (lease.vanished() && take_back()) return false;
  requests();
  mark_term_as_ended();
  publish_data_key();
  keep_member_key();
  if (exiting) return false;
  if (!pg().bootstrap_failed.empty()) return true;
  mark_panic();
  if (hands_off()) {
    move_lock_to_new_ttl();
    if (owner()) keep_failure_timeout();
    if (owner()) keep_failsafe_key();
    return true;
  }
  end_leftovers();
  disconnect_superseded_clients();
  if (orders.shutdown) return true;
  mark_ambiguous_timelines();
  move_lock_to_new_ttl();
  withdraw_stray_promise();
  expire_failover_request();
  writability.by_name = writability.by_name && leader_name() == self.name && !owner();
  if (owner()) note_own_postgres();
  if (owner()) keep_failure_timeout();
  return true;
}

// A promise of ours that we are not frozen under: an etcd restored from old, or a record that was lost.
void Core::Impl::withdraw_stray_promise() {
  if (!dcs_ready() || v->freeze_record || freeze) return;
  const auto mine = c().promises.find(self.name);
  if (mine == c().promises.end() || mine->second.value.state != model::Promise::State::active) return;
  withdraw("this member has an active LSN report but is not in an election");
}

// What a PANIC leaves on the disk may lack what was acknowledged (H4). The mark is written before anything starts this
// postgres again, in pause as well: with the next start nobody sees the PANIC any more.
void Core::Impl::mark_panic() {
  if (rules.h4_not_behind_voters && stopped() && pg().exit_after_panic && present() && !pg().novote && local_ready() &&
      now >= retry.mark_at) {
    emit(MarkNovote{}, "PostgreSQL exited with a WAL-related PANIC");
  }
}

// The guardian ends what a dead postmaster leaves behind; when it died before it was done, we do (G1).
void Core::Impl::end_leftovers() {
  if (!stopped() || pg().all_dead || !local_ready() || now < std::max(server.stopped_since, server.leftovers_at) + waits::kGuardianCleansUp) return;
  server.leftovers_at = now;
  stop_now("child processes remain after the postmaster exited");
}

void Core::Impl::move_lock_to_new_ttl() {
  if (lease.move_to() == 0 || !owner() || !dcs_ready() || !lease.may_move() || !lease.move_is_timely(now, b)) return;
  lease.begin_move();
  emit(Txn{{Compare{Key{KeyKind::leader, {}}, Compare::What::mod, lease.lock_mod()}, unchanged(KeyKind::config, c().config)},
           {Write{Key{KeyKind::leader, {}}, self.name, lease.move_to()}},
           {}},
       "ttl was changed: moving the leader lock to a new lease", TxnFor::move_lease);
}

// The mutation of L5: whoever it was that took the lock under our name, and whether our lease still holds it.
void Core::Impl::take_by_name() {
  std::optional<model::SyncState> same;
  if (sync_active()) same = c().sync->value;
  Txn txn;
  txn.compares.push_back(Compare{Key{KeyKind::leader, {}}, Compare::What::mod, c().leader->mod});
  take_lock(std::move(txn), "return", std::nullopt, same, "the leader lock names this member");
}

// The key is gone or was rewritten although no proof has failed yet. True: and we may still write.
bool Core::Impl::lost_key() {
  if (c().revision < given.seen_at_least || !lease.owns_lock() || (c().leader && c().leader->mod == lease.lock_mod())) return false;
  lease.forget_lock();
  return writability.may_write;
}

void Core::Impl::stop_without_key() { stop_now("this member no longer owns the leader key"); }

bool Core::Impl::hands_off() const { return paused() && !lost_with_etcd(); }

void Core::Impl::rest_in_pause() {
  tenure.not_serving = {};
  // The pause went with the etcd that held it, and nobody can end what no key says. Its primary serves on; whoever led last
  // writes the keys again, and the configuration with them.
  if (etcd.reset_at && !c().config && (!c().leader || c().leader->value == self.name)) return restore_cluster();
  d.state = owner() ? fmt::format("PAUSE: no action. I am ({}), the leader with the lock", self.name)
                    : fmt::format("PAUSE: no action. I am ({})", self.name);
  if (owner() && running() && !pg().answers->in_recovery) {
    tenure.led = true;
    upkeep.led_incarnation = pg().incarnation;
    if (switchover_duty()) return;
    if (sync_active() || !c().config) lead();
  } else if (!c().leader) {
    reacquire_in_pause();
  }
}

// A forced reinitialization replaces the previous request, and any clone or rewind in progress.
void Core::Impl::cancel_replacement() {
  const std::string why = "a forced reinitialize was requested";
  if (orders.reinitialize) {
    orders.reinitialized = orders.reinitialize;
    emit(Answer{*orders.reinitialize, false, "reinitialize canceled: " + why}, why);
  }
  orders.canceled_copy = under_way<Clone>() || under_way<Rewind>();
  if (orders.canceled_copy) emit(CancelJob{}, why);
}

void Core::Impl::requests() {
  // Whoever asked for it has given up waiting, and nothing was stopped for it.
  const auto still_asked = [&](const Request& r) { return orders.restart.request == r.id; };
  const bool begun = orders.restart.stopped || under_way<StopPg>();
  if (orders.restart.request && !begun && std::ranges::none_of(v->requests, still_asked)) orders.restart.request.reset();
  for (const Request& r : v->requests) {
    switch (r.kind) {
      case Request::Kind::shutdown:
        if (!orders.shutdown) {
          orders.shutdown = Orders::Shutdown{r.force, now};
          // A rewind can be running the server for its recovery, and post_bootstrap has no time limit.
          if (under_way<CreateUsers>() || under_way<Rewind>()) emit(CancelJob{}, "the agent is shutting down");
        }
        orders.shutdown->force = orders.shutdown->force || r.force;
        break;
      case Request::Kind::restart:
        if (orders.restart.request == r.id || orders.restart.answered == r.id) break;  // its answer may not have gone out yet
        if (orders.restart.request) {
          emit(Answer{r.id, false, "restart already in progress"}, "another request is in progress");
        } else {
          orders.restart.request = r.id;
          orders.restart.stopped = false;
        }
        break;
      case Request::Kind::recover:
        order_recovery(r);
        break;
      case Request::Kind::reinitialize_from_leader:
      case Request::Kind::reinitialize:
        if (orders.reinitialize == r.id || orders.reinitialized == r.id) break;
        if ((owner() || leader_name() == self.name) && !(r.force && in_standby_term())) {
          emit(Answer{r.id, false, "I am the leader, can not reinitialize"}, "the leader holds the data");
        } else if (!c().leader) {
          emit(Answer{r.id, false, "Cluster has no leader, can not reinitialize"}, "no leader to clone from");
        } else if (orders.reinitialize && !r.force) {
          emit(Answer{r.id, false, "reinitialize already in progress"}, "another request is in progress");
        } else {
          if (r.force) {
            cancel_replacement();
          } else if (under_way<Rewind>()) {  // a clone in progress serves the request instead
            orders.canceled_copy = true;
            emit(CancelJob{}, "a reinitialize was requested");
          }
          orders.reinitialize = r.id;
          orders.from_leader = r.kind == Request::Kind::reinitialize_from_leader;
          orders.for_standby_leader = owner() || leader_name() == self.name;
        }
        break;
    }
  }
  // A request that was made to a replica does not survive its election.
  if (orders.reinitialize && !orders.for_standby_leader && owner()) refuse_to_reinitialize_leader();
}

// A start has ended. One that fails at once (a port in use, a library that is gone) is not tried in a tight loop.
void Core::Impl::started(bool ok, const std::string& text) {
  retry.failed_starts = ok ? 0 : retry.failed_starts + 1;
  retry.start_at = ok ? BootTime{} : now + std::min<Duration>(waits::kStartAgainAtMost, waits::kStartAgain * (1 << std::min(retry.failed_starts, 8)));
  if (!orders.restart.request || !orders.restart.stopped) return;
  emit(Answer{*orders.restart.request, ok, ok ? "restarted successfully" : "restart failed: " + text}, "PostgreSQL was restarted");
  orders.restart.answered = orders.restart.request;
  orders.restart.request.reset();
  orders.restart.stopped = false;
}

void Core::Impl::measure(const std::string& why) {
  if (now < retry.measure_at) {
    d.state = "could not read local WAL: " + retry.measure_problem;
    return wake(retry.measure_at);
  }
  emit(MeasureWal{}, why);
}

bool Core::Impl::may_start() {
  // With the next start nobody sees the PANIC any more: first the mark (H4).
  const bool unmarked = rules.h4_not_behind_voters && pg().exit_after_panic && !pg().novote;
  if (now >= retry.start_at && !unmarked) return true;
  wake(unmarked ? retry.mark_at : retry.start_at);
  return false;
}

}  // namespace pgdba::ha
