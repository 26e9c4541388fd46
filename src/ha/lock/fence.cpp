#include "ha/lock/fence.h"

#include <fmt/format.h>

#include <algorithm>

#include "ha/bootstrap/external_server.h"
#include "ha/hooks/watchdog.h"
#include "ha/lock/failsafe_leader.h"
#include "ha/lock/leader_lock.h"
#include "ha/member/local_server.h"
#include "ha/primary/tenure.h"
#include "ha/step/postgres.h"

namespace pgdba::ha {

using model::PgProcess;

bool Fence::inherit(const Step& step) {
  const GuardianPage& page = step.view.guardian_page;
  if (step.stopped() || !page.guardian_alive || (!page.deadline && page.leader_mod == 0)) return false;
  server_.set_may_write(true);
  armed_ = page.deadline.has_value();
  deadline_ = page.deadline;
  if (!armed_) paused_lock_ = page.leader_mod;
  by_name_ = !step.rules.l5_readopt_by_lease;
  return !by_name_;
}

bool Fence::enforce(Step& step) {
  server_.note_role(step);
  if (step.has_keys() && (step.paused() || external_.is_unmanaged(step))) return false;
  // It was started by hand, or its guardian was killed. Nothing would stop it at the deadline.
  if (step.has_keys() && step.pg().process == PgProcess::running && !step.pg().guardian_alive &&
      !(tenure_.has_led() && lock_.owns_lock() && external_.attach_guardian(step))) {
    stop_now(step, "PostgreSQL is running without a guardian");
    step.say("stopping a PostgreSQL server that was started outside pgdba");
    return true;
  }
  return server_.may_write() && !by_name_ && stop_without_lock(step);
}

bool Fence::stop_without_lock(Step& step) {
  const std::optional<BootTime> deadline = failsafe_.lock_deadline();
  if (step.rules.w11_stop_at_other_owner && step.has_keys() && step.keys_are_current() && step.keys().leader &&
      step.leader_name() != step.self.name) {
    // A server that has written its shutdown record exits by itself.
    const bool shut_down = tenure_.stop_is_planned() && step.pg().process == PgProcess::stopping && step.pg().wal_end;
    if (!shut_down) stop_now(step, fmt::format("{} owns the leader lock", step.leader_name()));
    lock_.forget_lock();
    step.say("demoting: another member owns the leader lock");
  } else if (lock_.lost()) {
    stop_now(step, "the leader lock is lost");
    lock_.forget_lock();
    step.say("demoting: the leader lock is lost");
  } else if (failsafe_.abandoned()) {
    stop_now(step, "etcd is unreachable, and not all members consent to failsafe mode");
    step.say("demoting self because DCS is not accessible and I was a leader");
  } else if (!lock_.owns_lock() || !deadline || step.now >= *deadline - step.budgets.stop_budget) {
    stop_now(step, lock_.owns_lock() ? "the leader lock could not be confirmed in time"
                                     : "running as a primary without the leader lock");
    step.say("demoting: the leader lock is not confirmed");
  } else {
    return stop_for_watchdog(step);
  }
  return true;
}

void Fence::arm_guardian(Step& step) {
  const bool paused = step.has_keys() && step.paused();
  const bool starts_primary = std::ranges::any_of(step.decision().actions, [](const Action& action) {
    const auto* start = std::get_if<StartPg>(&action.body);
    return (start != nullptr && start->as_primary) || std::holds_alternative<Promote>(action.body);
  });
  const bool writes = server_.may_write() || starts_primary;
  const std::optional<BootTime> deadline = failsafe_.lock_deadline();
  const model::Revision paused_lock = paused && server_.may_write() && tenure_.has_led() ? lock_.lock_mod() : 0;
  if (writes && lock_.owns_lock() && deadline && !paused && (!armed_ || deadline_ != deadline)) {
    armed_ = true;
    paused_lock_ = 0;
    deadline_ = deadline;
    step.emit_first({deadline, lock_.deadline_lease(), lock_.lock_mod(), step.newest_term()},
                    "the leader lock is confirmed until this deadline");
  } else if ((armed_ || paused_lock_ != paused_lock) && (paused || !writes)) {
    armed_ = false;
    paused_lock_ = paused_lock;
    deadline_.reset();
    step.emit(paused_lock == 0 ? SetDeadline{}
                               : SetDeadline{std::nullopt, lock_.deadline_lease(), paused_lock, step.newest_term()},
              paused ? "paused" : "not a primary");
  }
  if (starts_primary) server_.set_may_write(true);
}

}  // namespace pgdba::ha
