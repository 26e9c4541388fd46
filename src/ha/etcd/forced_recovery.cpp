#include "ha/etcd/forced_recovery.h"

#include <fmt/format.h>

#include <algorithm>

#include "ha/bootstrap/external_server.h"
#include "ha/election/last_primary.h"
#include "ha/election/leader_watch.h"
#include "ha/etcd/disk_recovery.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/lock/failsafe_consent.h"
#include "ha/lock/leader_lock.h"
#include "ha/waits.h"

namespace pgdba::ha {

void ForcedRecovery::receive(Step& step, const Request& request) {
  if (lock_.is_owner(step)) {
    request_.reset();
    step.emit(Answer{request.id, true, fmt::format("{} is now the leader", step.self.name)},
              "the leader lock was acquired");
    return;
  }
  std::string refusal = why_refused(step, request);
  if (request_ != request.id) since_ = step.now;
  const BootTime until = since_ + std::max<Duration>(3 * step.budgets.ttl, waits::kOrderedRecovery);
  if (refusal.empty() && step.now >= until) refusal = "could not acquire the leader lock in time: " + waiting_for_;
  request_ = refusal.empty() ? std::optional(request.id) : std::nullopt;
  if (!refusal.empty()) step.emit(Answer{request.id, false, refusal}, "recovery requested");
}

std::string ForcedRecovery::why_refused(const Step& step, const Request& request) const {
  if (!step.no_cluster() && step.of_another_cluster()) {
    return fmt::format("the local data has system identifier {}, but the cluster has {}", step.pg().control->system_id,
                       step.keys().initialize->value);
  }
  if (external_.is_unmanaged(step)) return kNotAlone;
  if (!step.present()) return "this member has no data";
  if (step.keys().leader) {
    // The watch can show this member's own lock before the transaction is answered.
    if (request_ == request.id && step.leader_name() == step.self.name) return {};
    return fmt::format("{} is the leader: there is nothing to recover", step.leader_name());
  }
  if (recovery_.promotion_is_lost(step)) {
    return "the cluster was promoted after the etcd snapshot was taken; to keep its writes, first run this command, "
           "which will time out: pgdba cluster promote --timeout 5";
  }
  if (last_primary_.responded_as_primary(step.now, step.budgets.ttl)) {
    return fmt::format("PostgreSQL on {} still runs as a primary: start its agent, or stop it and wait for ttl",
                       last_primary_.name());
  }
  if (consent_.request() && consent_.binds(step)) {
    return fmt::format("{} may still be the primary in failsafe mode: stop it, wait for ttl, and try again",
                       consent_.request()->leader);
  }
  if (step.now < leader_watch_.grantor().granted_until())
    return "the primary is still running: this member receives its heartbeats";
  return {};
}

void ForcedRecovery::lead(Step& step) {
  step.observe(50ms);
  const BootTime free_at =
      etcd_.leader_seen_at() != BootTime{} ? etcd_.last_lease_end(step) : since_ + step.budgets.ttl;
  if (step.waits_until(free_at)) {
    step.say_more(": waiting for the previous lease to expire");
  } else if (step.actions.idle(Lane::local) && (!step.stopped() || step.pg().all_dead)) {
    recovery_.lead_with_local_data(step, DiskRecovery::Cause::forced);
  }
  waiting_for_ = step.state();
}

}  // namespace pgdba::ha
