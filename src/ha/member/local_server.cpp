#include "ha/member/local_server.h"

#include <algorithm>
#include <utility>

#include "ha/step/postgres.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::PgConfig;
using model::PgProcess;

static Duration start_delay(int failures) {
  return std::min<Duration>(waits::kStartAgainAtMost, waits::kStartAgain * (1 << std::min(failures, 8)));
}

void LocalServer::observe(const Step& step) {
  const bool first = !std::exchange(observed_, true);
  if (!step.stopped()) {
    if (first || stopped_since_ != BootTime{}) started_since_ = step.now;
    stopped_since_ = {};
  } else if (stopped_since_ == BootTime{}) {
    stopped_since_ = step.now;
  }
  if (started_at_ == BootTime{} || !step.stopped() || !step.pg_is_current()) return;
  const bool early = step.pg().exit_unexpected && step.now < started_at_ + waits::kEarlyCrash;
  started_at_ = {};
  early_crashes_ = early ? early_crashes_ + 1 : 0;
  if (early) start_at_ = step.now + start_delay(early_crashes_);
}

void LocalServer::completed(const Step& step, const Finished& finished) {
  if (finished.is<StopPg>() && finished.ok()) may_write_ = false;
  if (finished.is<StartPg>() && !finished.dropped()) {
    failed_starts_ = finished.ok() ? 0 : failed_starts_ + 1;
    start_at_ = finished.ok() ? BootTime{} : step.now + start_delay(failed_starts_);
    started_at_ = finished.ok() ? step.now : BootTime{};
  }
  if (finished.is<MeasureWal>() && finished.failed()) {
    measure_at_ = step.now + waits::kRetry;
    measure_problem_ = finished.done.text;
  }
  if (finished.is<MarkNovote>() && !finished.ok()) mark_at_ = step.now + waits::kRetry;
}

void LocalServer::note_role(const Step& step) {
  if (step.stopped()) {
    // An observation from before the start of a primary must not disarm its guardian.
    if (step.local_ready()) may_write_ = false;
    return;
  }
  if (step.pg().may_be_primary()) may_write_ = true;
}

void LocalServer::mark_panic(Step& step) const {
  if (!step.rules.h4_not_behind_voters || !step.stopped() || !step.pg().exit_after_panic || !step.present() ||
      step.pg().novote)
    return;
  if (step.local_ready() && step.now >= mark_at_) step.emit(MarkNovote{}, "PostgreSQL exited with a WAL-related PANIC");
}

void LocalServer::end_leftovers(Step& step) {
  if (!step.stopped() || step.pg().all_dead || !step.local_ready()) return;
  if (step.now < std::max(stopped_since_, leftovers_at_) + waits::kGuardianCleansUp) return;
  leftovers_at_ = step.now;
  stop_now(step, "child processes remain after the postmaster exited");
}

void LocalServer::measure_wal(Step& step, const std::string& why) const {
  if (step.waits_until(measure_at_)) return step.say("could not read local WAL: " + measure_problem_);
  step.emit(MeasureWal{}, why);
}

bool LocalServer::may_start(Step& step) const {
  const bool unmarked = step.rules.h4_not_behind_voters && step.pg().exit_after_panic && !step.pg().novote;
  if (step.now >= start_at_ && !unmarked) return true;
  step.wake(unmarked ? mark_at_ : start_at_);
  return false;
}

void LocalServer::start_standby(Step& step, const std::string& why) const {
  step.say(why);
  if (!step.present() || !step.stopped() || !step.local_ready() || step.processes_remain()) return;
  if (configure(step, standby_config(step, PgConfig::Upstream::none), why) && may_start(step))
    step.emit(StartPg{false}, why);
}

bool LocalServer::run_standby(Step& step, const PgConfig& want, const std::string& why) const {
  if (!step.running()) step.observe(50ms);
  if (!step.local_ready() || (step.stopped() && !step.pg().all_dead)) return false;
  if (!step.running() && !step.stopped()) {
    if (step.pg().process == PgProcess::starting && step.pg().on_disk != want) step.emit(ApplyConfig{want}, why);
    return false;
  }
  if (!configure(step, want, why)) return false;
  if (step.stopped() && may_start(step)) step.emit(StartPg{false}, why);
  return step.running();
}

bool LocalServer::restart_outgrown(Step& step) {
  if (!step.is_standby() || !step.answers().outgrown) {
    outgrown_since_ = {};
    return false;
  }
  if (outgrown_since_ == BootTime{}) outgrown_since_ = step.now;
  // The standbys restart in turn, so that commits and read-only clients always have one.
  const long before = std::ranges::count_if(
      step.keys().members, [&](const auto& m) { return m.first < step.self.name && m.first != step.leader_name(); });
  step.say("WAL replay is paused until a restart: the primary has higher parameter values");
  if (step.waits_until(outgrown_since_ + before * waits::kTurnToRestart)) return false;
  if (step.local_ready()) stop_fast(step, step.state());
  return true;
}

bool LocalServer::restart_for_archive(Step& step) {
  if (!step.is_standby() || !step.answers().archive_needs_restart) return false;
  const auto source = step.pg().on_disk.upstream;
  if (source != PgConfig::Upstream::remote && source != PgConfig::Upstream::archive) return false;
  if (step.local_ready()) stop_fast(step, "this version of PostgreSQL cannot reload restore_command");
  return true;
}

}  // namespace pgdba::ha
