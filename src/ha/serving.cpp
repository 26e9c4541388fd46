// An owner of the lock that cannot serve keeps everybody else from it: a disk that is gone or takes nothing any more,
// files that cannot be written, a server that does not start or answer. While somebody else may lead, the lock is let
// go after a while, and not taken back at once.
//
// Invariant: in quorum mode that needs no proof about our postgres, for the next leader is elected by voters that no
// longer confirm anything to it; otherwise every process of it must be gone (G1).
//
// Invariant: a primary that accepts clients is not given up because it refuses the agent. Roles and databases are
// replicated, so every other member would refuse its agent too. The deadline and the guardian still apply (H5).
#include <fmt/format.h>

#include <algorithm>

#include "ha/impl.h"

namespace pgdba::ha {

// A server answers questions from memory while its disk hangs; whoever commits waits, without an error. An idle server
// may have WAL that nobody needs on the disk, so that we commit something ourselves before we believe it: once, for the
// session never comes back.
void Core::Impl::watch_disk() {
  const bool waits = running() && !pg().answers->in_recovery && pg().answers->insert_lsn > pg().answers->flush_lsn;
  if (!waits || pg().answers->flush_lsn != server.wal.flushed) {
    server.wal = {};
    if (!waits) return;
    server.wal = {pg().answers->flush_lsn, pg().measured_at, false};
  }
  const BootTime next = server.wal.since + (server.wal.asked ? hangs_after() : waits::kWalFlushed);
  if (now < next) return wake(next);
  if (server.wal.asked || !lane_idle(Lane::local)) return;
  server.wal.asked = true;
  emit(WriteWal{}, "checking that the disk accepts writes");
}

// One that failed at once says nothing of the disk.
void Core::Impl::note_own_commit(const Completion& done, BootTime given_at) {
  if (done.outcome != Completion::Outcome::done && now < given_at + waits::kWalFlushed) server.wal = {};
}

Duration Core::Impl::hangs_after() const {
  return std::max<Duration>(b.ttl, waits::kDiskHangs);
}

// Our own commit hangs, too, and has for so long that this is no moment of a busy disk.
bool Core::Impl::disk_hangs() const {
  return server.wal.asked && now >= server.wal.since + hangs_after();
}

// Since when it does not serve. Recovery, and reading how far our WAL goes, may take long; what follows has its time of
// its own. Attempts that fail at once do not.
void Core::Impl::note_service() {
  watch_disk();
  const bool stops = std::ranges::any_of(given.pending, [](const auto& p) {
    const auto* stop = std::get_if<StopPg>(&p.second.body);
    return stop != nullptr && stop->mode == StopPg::Mode::fast;  // it has a budget of its own
  });
  NotServing& not_serving = tenure.not_serving;
  const bool leads_standby = in_standby_term() && (running() || under_way<Clone>() || under_way<Rewind>());
  if ((running() && !pg().answers->in_recovery) || leads_standby || serves_unobserved() || runs_pre_promote() ||
      stops) {
    not_serving = {};
    return;
  }
  if (not_serving.first == BootTime{}) not_serving = {now, now, {}};
  if (tries_to_serve() && not_serving.recovering == BootTime{}) not_serving.recovering = now;
  if (!tries_to_serve() && not_serving.recovering != BootTime{}) {
    if (now > not_serving.recovering + waits::kRealRecovery) not_serving.since = now;
    not_serving.recovering = {};
  }
  if (now < may_try_until()) wake(may_try_until());
}

bool Core::Impl::serves_unobserved() const {
  return pg().process == model::PgProcess::running && pg().access_refused && pg().guardian_alive &&
         !pg().on_disk.gate_closed && pg().on_disk.term == newest_term && pg().control &&
         pg().control->state == model::ControlState::in_production;
}

bool Core::Impl::tries_to_serve() const {
  return pg().process == model::PgProcess::starting || under_way<StartPg>() || under_way<MeasureWal>();
}

BootTime Core::Impl::may_try_until() const {
  const BootTime at_last = tenure.not_serving.first + std::max(config().primary_start_timeout, 2 * b.ttl);
  return tries_to_serve()
             ? at_last
             : std::min(at_last, tenure.not_serving.since + std::max<Duration>(2 * b.ttl, waits::kCannotServe));
}

bool Core::Impl::cannot_serve() const {
  const bool gave_up = tenure.not_serving.first != BootTime{} && now >= may_try_until();
  if (!gave_up && !disk_hangs()) return false;
  const bool somebody_may =
      std::ranges::any_of(c().members, [&](const auto& m) { return may_take_over(m.first, m.second.value); });
  return somebody_may && (has_voters() || disk_hangs() || (stopped() && pg().all_dead));
}

void Core::Impl::step_down() {
  if (!has_voters() && !stopped())
    return stop_now("the disk does not accept writes");  // then it is a crash like any other
  if (!abort_switchover("this member cannot serve as the primary")) return;
  if (disk_hangs()) d.state = "the disk of this member does not accept writes: releasing the leader lock";
  retry.lead_at = now + std::max<Duration>(3 * b.ttl, waits::kStandBack);
  release_lock(d.state);
}

// Alive, and answers nothing: stopped by a signal, or on a disk that does not answer. While it is, nobody can write,
// and the agent that renews the lock keeps everybody else from it. So it is killed, and then it is a crash like any
// other.
void Core::Impl::stop_if_hung() {
  if (pg().process != model::PgProcess::running || !pg().query_timed_out) {
    server.hung_since = {};
    return;
  }
  if (server.hung_since == BootTime{}) server.hung_since = pg().measured_at;
  d.state = "PostgreSQL is running but not responding";
  if (now >= server.hung_since + b.hung_after) return stop_now("PostgreSQL has not responded for almost ttl");
  wake(server.hung_since + b.hung_after);
}

}  // namespace pgdba::ha
