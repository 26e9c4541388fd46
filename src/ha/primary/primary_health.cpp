#include "ha/primary/primary_health.h"

#include <algorithm>
#include <utility>

#include "ha/member/pause.h"
#include "ha/step/postgres.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::PgProcess;

static bool attempts_to_serve(const Step& step) {
  return step.pg().process == PgProcess::starting || step.under_way<StartPg>() || step.under_way<MeasureWal>();
}

static Duration hangs_after(const Step& step) {
  return std::max<Duration>(step.budgets.ttl, waits::kDiskHangs);
}

void PrimaryHealth::completed(const Step& step, const Finished& finished) {
  // A commit that fails at once says nothing about the disk.
  if (finished.is<WriteWal>() && !finished.ok() && step.now < finished.action.at + waits::kWalFlushed) wal_ = {};
}

// A server answers queries from memory while its disk hangs, and an idle one can have WAL that need not be flushed. So
// the agent commits once itself. That session does not return if the disk hangs.
void PrimaryHealth::watch_disk(Step& step) {
  const bool unflushed = step.is_primary() && step.answers().insert_lsn > step.answers().flush_lsn;
  if (!unflushed) {
    wal_ = {};
    return;
  }
  if (step.answers().flush_lsn != wal_.begins) wal_ = {step.answers().flush_lsn, step.pg().measured_at, false};
  if (step.waits_until(wal_.since + (wal_.committed ? hangs_after(step) : waits::kWalFlushed))) return;
  if (wal_.committed || !step.actions.idle(Lane::local)) return;
  wal_.committed = true;
  step.emit(WriteWal{}, "checking that the disk accepts writes");
}

bool PrimaryHealth::disk_hangs(const Step& step) const {
  return wal_.committed && step.now >= wal_.since + hangs_after(step);
}

void PrimaryHealth::watch(Step& step, bool runs_pre_promote) {
  watch_disk(step);
  const bool leads_standby = step.in_standby_term() && (step.running() || step.copying());
  // A fast stop has a time limit of its own.
  if (step.is_primary() || leads_standby || step.serves_unobserved() || runs_pre_promote ||
      step.actions.stops(StopPg::Mode::fast) || demotion_awaits_resume(step)) {
    outage_ = {};
    return;
  }
  const bool replay_advances = step.under_way<Promote>() && step.is_standby() &&
                               std::exchange(replayed_, step.answers().replay_lsn) < step.answers().replay_lsn;
  if (outage_.first == BootTime{} || replay_advances) outage_ = {step.now, step.now, {}};
  // Recovery and reading the WAL can take long, so the time counts again after them, unless they failed at once.
  if (attempts_to_serve(step) && outage_.attempt_since == BootTime{}) outage_.attempt_since = step.now;
  if (!attempts_to_serve(step) && outage_.attempt_since != BootTime{}) {
    if (step.now > outage_.attempt_since + waits::kRealRecovery) outage_.last_attempt = step.now;
    outage_.attempt_since = {};
  }
  step.waits_until(gives_up_at(step));
}

BootTime PrimaryHealth::gives_up_at(const Step& step) const {
  const BootTime latest = outage_.first + std::max(step.config().primary_start_timeout, 2 * step.budgets.ttl);
  if (attempts_to_serve(step)) return latest;
  return std::min(latest, outage_.last_attempt + std::max<Duration>(2 * step.budgets.ttl, waits::kCannotServe));
}

bool PrimaryHealth::cannot_serve(const Step& step) const {
  if (!(outage_.first != BootTime{} && step.now >= gives_up_at(step)) && !disk_hangs(step)) return false;
  const bool has_successor = std::ranges::any_of(
      step.keys().members, [&](const auto& m) { return step.may_take_over(m.first, m.second.value); });
  return has_successor && (step.has_voters() || disk_hangs(step) || (step.stopped() && step.pg().all_dead));
}

void PrimaryHealth::stop_if_hung(Step& step) {
  if (step.pg().process != PgProcess::running || !step.pg().query_timed_out) return note_response();
  if (hung_since_ == BootTime{}) hung_since_ = step.pg().measured_at;
  step.say("PostgreSQL is running but not responding");
  if (!step.waits_until(hung_since_ + step.budgets.hung_after))
    stop_now(step, "PostgreSQL has not responded for almost ttl");
}

}  // namespace pgdba::ha
