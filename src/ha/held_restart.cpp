// Restarts of PostgreSQL that are no crash: of a primary that a person has ordered, and of a standby that needs greater
// settings.
//
// In place, a primary restarts while poolers hold, as in a switchover, so it costs their clients a
// wait and no error.
//
// Order: CHECKPOINT while traffic flows, a switchover record from this member to itself (`draining`), poolers drain,
// fast stop, start, and when clients are let in again the record is over. Invariant: the record never outlives the
// restart: an agent that finds one it knows nothing of ends it, and poolers hold no longer than it says. Nobody takes
// the lock for it, since it is never `stopped`; voters suspect nobody meanwhile. Transactions that are still open after
// the grace end with the server.
#include <algorithm>

#include "ha/impl.h"

namespace pgdba::ha {

using State = model::Switchover::State;

bool Core::Impl::held_for_restart() const {
  if (!c().switchover) return false;
  const model::Switchover& s = c().switchover->value;
  return s.from == self.name && s.to == self.name && s.term == newest_term && s.state == State::draining;
}

bool Core::Impl::restart_held() {
  if (!orders.restart.request || orders.restart.stopped || !pg().loaded) return false;
  const bool moving = c().switchover && c().switchover->value.from == self.name &&
                      c().switchover->value.term == newest_term && c().switchover->value.state == State::draining &&
                      !held_for_restart();
  if (moving) return false;  // then it restarts as a standby
  if (!draining.checkpointed) {
    if (!under_way<Checkpoint>()) emit(Checkpoint{}, "before the restart, while clients are still served");
    return false;
  }
  d.state = "restart requested: draining";
  observe(20ms);
  if (!dcs_ready()) return true;
  if (!c().poolers.empty() && !held_for_restart()) {
    begin_switchover(self.name, false);
    draining.checkpointed = true;
    return true;
  }
  const BootTime until = draining.since + draining.grace;
  if (held_for_restart() && now < until && undrained_pooler(false)) {
    release_commits();
    wake(until);
    return true;
  }
  if (local_ready()) emit(StopPg{StopPg::Mode::fast, primary_stop_budget(waits::kOrderedStop)}, "restart requested");
  return true;
}

void Core::Impl::end_held_restart() {
  if (!held_for_restart() || orders.restart.request || !dcs_ready() || !pg().loaded || pg().loaded->gate_closed) return;
  abort_switchover("the restart has finished");
}

// One after the other: commits wait for a standby that is away, and reads want one that is there.
bool Core::Impl::restart_outgrown() {
  if (!running() || !pg().answers->in_recovery || !pg().answers->outgrown) {
    server.outgrown_since = {};
    return false;
  }
  if (server.outgrown_since == BootTime{}) server.outgrown_since = now;
  const long before = std::ranges::count_if(
      c().members, [&](const auto& m) { return m.first < self.name && m.first != leader_name(); });
  const BootTime at = server.outgrown_since + before * waits::kTurnToRestart;
  d.state = "WAL replay is paused until a restart: the primary has higher parameter values";
  if (now < at) {
    wake(at);
    return false;
  }
  if (local_ready()) emit(StopPg{StopPg::Mode::fast, b.fast_stop}, d.state);
  return true;
}

}  // namespace pgdba::ha
