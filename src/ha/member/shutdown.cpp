#include "ha/member/shutdown.h"

#include <algorithm>
#include <string>

#include "ha/lock/leader_lock.h"
#include "ha/member/requests.h"
#include "ha/primary/tenure.h"
#include "ha/step/postgres.h"
#include "ha/switchover/handover.h"
#include "ha/switchover/lock_offer.h"
#include "ha/switchover/switchover.h"
#include "ha/sync/standby_streams.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;

constexpr const char* kShuttingDown = "the agent is shutting down";

static void leave(Step& step, const std::string& why) {
  step.exit(0, why);
  step.say("stopped");
}

void Shutdown::exit_in_pause(Step& step) const {
  leave(step, "paused: leaving PostgreSQL and the leader lock unchanged");
}

void Shutdown::observe(const Step& step) {
  // An idle lane is not required, because a write to a hung disk never completes.
  deadline_.update(step.view,
                   step.stopped() && !step.processes_remain() && !step.under_way<StartPg>() && step.pg_is_current());
}

void Shutdown::finish_overdue(Step& step) {
  const bool exited = deadline_.server_exited();
  step.set_situation(Situation::shuts_down);
  step.say("the shutdown did not complete in time");
  step.observe(20ms);
  step.wake(step.now + 100ms);
  switch (deadline_.next_step(step.now, lock_.owns_lock())) {
    case ShutdownDeadline::Step::stop_server:
      if (step.pg_is_current()) stop_now(step, step.state());
      break;
    case ShutdownDeadline::Step::release_lock:
      step.read_keys_if_uncertain();
      if (!lock_.is_owner(step) || offer_.cancel(step, step.state())) lock_.release(step, step.state());
      break;
    case ShutdownDeadline::Step::exit:
      step.exit(exited ? 0 : 1,
                step.state() + (exited ? "; PostgreSQL has stopped" : ", and PostgreSQL processes may remain"));
      break;
  }
}

void Shutdown::proceed(Step& step, bool in_failsafe_mode) {
  const bool owner = lock_.is_owner(step);
  // A leader in the middle of a switchover hands over as it would without the pause.
  if (step.config().pause && !(step.pause_suspended() && owner)) return exit_in_pause(step);
  step.observe(20ms);
  step.wake(step.now + 100ms);
  // The lease of the lock has expired by then, so waiting for etcd would gain nothing.
  const bool etcd_unreachable =
      step.now >= requests_.shutdown()->since + waits::kEtcdReturns &&
      step.now >= step.keys().as_of + (in_failsafe_mode ? step.budgets.ttl / 4 : step.budgets.ttl);
  if (step.stopped() && etcd_unreachable && step.local_ready())
    return leave(step, "PostgreSQL is stopped, and etcd is unreachable");
  if (owner && !step.in_standby_term()) return stop_leader(step);
  if (owner) lock_.release(step, kShuttingDown);
  stop_standby(step);
}

void Shutdown::stop_leader(Step& step) {
  const Requests::Shutdown& request = *requests_.shutdown();
  if (step.stopped() && !tenure_.has_led()) {
    if (step.pg().all_dead) lock_.release(step, kShuttingDown);
    return;
  }
  if (step.stopped() || (tenure_.has_led() && tenure_.stop_is_planned() && step.pg().wal_end)) {
    if (!tenure_.stop_is_planned()) offer_.prepare();
    tenure_.set_stop_planned(true);
    return handover_.pass_lock(step);
  }
  if (!step.is_primary()) return stop_unobserved_leader(step);
  if (!request.force && switchover_.proceed(step)) return;
  step.say("shutting down: no switchover candidate is available");
  if (!request.force && !step.keys().intents.contains(step.self.name) &&
      step.now < request.since + waits::kIntentWritten) {
    if (!step.dcs_ready()) return;
    step.emit(Txn{{}, {Write{Key{KeyKind::intent, step.self.name}, model::Intent{}, lock_.id()}}, {}},
              "announcing a planned shutdown");
  } else if (step.local_ready()) {
    tenure_.set_stop_planned(true);
    offer_.prepare();
    streams_.update(step);
    stop_primary(step, request.force ? Duration{} : step.budgets.fast_stop, kShuttingDown);
  }
}

void Shutdown::stop_unobserved_leader(Step& step) {
  if (!step.local_ready()) return;
  const Requests::Shutdown& request = *requests_.shutdown();
  // The start may already have finished. An immediate stop would then empty unlogged tables.
  const bool starts_as_primary = step.pg().process == model::PgProcess::starting && !step.pg().standby_signal;
  if (starts_as_primary && !request.force && step.now < request.since + waits::kHandOverToLeave)
    return step.say("shutting down: waiting for PostgreSQL to finish starting");
  const bool slow = step.pg().process == model::PgProcess::running && step.pg().query_timed_out;
  if (request.force || !tenure_.has_led() || !(slow || step.serves_unobserved())) return stop_now(step, kShuttingDown);
  if (slow && step.now < request.since + waits::kHandOverToLeave)
    return step.say("shutting down: waiting for PostgreSQL to respond");
  tenure_.set_stop_planned(true);
  offer_.prepare();
  stop_primary(step, step.budgets.fast_stop, kShuttingDown);
}

void Shutdown::stop_standby(Step& step) {
  const Requests::Shutdown& request = *requests_.shutdown();
  if (step.stopped()) {
    if (step.local_ready() && step.actions.idle(Lane::dcs)) return leave(step, "PostgreSQL has stopped");
    if (step.copying() || step.under_way<InitDb>()) step.emit(CancelJob{}, kShuttingDown);
    return;
  }
  // Patroni reads the member keys once per cycle.
  const Duration dropped_within = step.runs_patroni(step.leader_name())
                                      ? std::min<Duration>(2 * step.config().timings.loop_wait, 30s)
                                      : waits::kDroppedFromSync;
  if (step.in_sync_set(step.self.name) && step.keys().leader && !request.force &&
      step.now < request.since + dropped_within) {
    step.say("shutting down: leaving the sync set");
  } else if (step.local_ready()) {
    step.emit(StopPg{StopPg::Mode::fast, request.force ? Duration{} : step.budgets.fast_stop}, kShuttingDown);
  } else if (request.force) {
    stop_now(step, "immediate agent shutdown requested");
  }
}

}  // namespace pgdba::ha
