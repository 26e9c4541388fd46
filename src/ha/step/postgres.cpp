#include "ha/step/postgres.h"

#include <algorithm>

#include "ha/sync/sync.h"

namespace pgdba::ha {

using model::PgConfig;

PgConfig standby_config(const Step& step, PgConfig::Upstream upstream) {
  PgConfig want;
  want.upstream = upstream;
  // In synchronous mode, only a leader without synchronous standbys has an empty list.
  if (step.sync_wanted()) want.sync_names = placeholder(step.config().synchronous_mode);
  // A former primary may have rows that a rewind will remove, so it blocks clients (G4).
  const bool former_primary = step.pg().on_disk.term != 0 || step.pg().on_disk.gate_closed;
  want.gate_closed = (former_primary && step.rules.g4_gate) || step.site_superseded();
  want.term = 0;
  return want;
}

bool has_config(const Step& step, const PgConfig& want) {
  return step.pg().on_disk == want && (step.stopped() || step.pg().loaded == want);
}

bool configure(Step& step, const PgConfig& want, const std::string& why) {
  if (has_config(step, want)) return true;
  step.observe(20ms);
  if (step.local_ready()) step.emit(ApplyConfig{want}, why);
  return false;
}

void stop_now(Step& step, const std::string& why) {
  if (!step.actions.stops(StopPg::Mode::immediate)) step.emit(StopPg{StopPg::Mode::immediate, {}}, why);
}

void stop_fast(Step& step, const std::string& why) {
  step.emit(StopPg{StopPg::Mode::fast, step.budgets.fast_stop}, why);
}

void stop_primary(Step& step, Duration budget, const std::string& why) {
  // Without synchronous standbys, an earlier immediate shutdown could lose writes.
  const Duration limit = step.config().primary_stop_timeout;
  step.emit(StopPg{StopPg::Mode::fast, step.sync_wanted() && limit > Duration{} ? std::min(budget, limit) : budget},
            why);
}

}  // namespace pgdba::ha
