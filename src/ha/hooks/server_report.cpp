#include "ha/hooks/server_report.h"

namespace pgdba::ha {

using model::PgProcess;
using model::Role;

ServerReport report_server(const Step& step, bool holds_lock, bool restarts, bool unmanaged) {
  using Phase = ServerReport::Phase;
  const auto report = [&](Phase phase, Role role = Role::replica) { return ServerReport{phase, role, holds_lock}; };
  if (step.actions.stops(StopPg::Mode::immediate)) return report(Phase::killed);
  if (!step.has_keys() || !step.pg_is_current()) return report(Phase::changing);
  // A server that is only archiving has stopped as far as clients are concerned.
  if (step.stopped() || (step.pg().process == PgProcess::stopping && step.pg().wal_end)) {
    return report(step.pg().exit_unexpected ? Phase::crashed : restarts ? Phase::restarting : Phase::stopped);
  }
  if (step.under_way<StopPg>() || step.copying() || unmanaged) return report(Phase::changing);
  if (step.serves_unobserved() || step.is_primary()) {
    const bool leads = (holds_lock || step.paused()) && !step.pg().users_missing;
    return report(leads ? Phase::running : Phase::changing, Role::primary);
  }
  if (!step.running() || step.no_cluster()) return report(Phase::changing);
  // A standby leader acquires its lock again for each new term, which is no change of role.
  const bool leads =
      step.leader_name() == step.self.name && (holds_lock || step.now < step.keys().as_of + step.budgets.ttl);
  if (leads && !step.in_standby_term() && (step.term_began_by("promotion") || step.of_remote_primary()))
    return report(Phase::changing);
  // As in Patroni, a copy of another cluster's member starts as a replica and then changes its role.
  const bool unconfirmed = step.pg().novote && !step.pg().fresh_copy;
  return report(Phase::running, leads && step.in_standby_term() && !unconfirmed ? Role::standby_leader : Role::replica);
}

}  // namespace pgdba::ha
