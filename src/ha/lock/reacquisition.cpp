#include "ha/lock/reacquisition.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>

#include "ha/election/acquisition.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/lock/failsafe_leader.h"
#include "ha/lock/leader_lock.h"
#include "ha/lock/replica_lease.h"
#include "ha/step/keys.h"
#include "ha/step/postgres.h"
#include "ha/step/timelines.h"

namespace pgdba::ha {

using model::KeyKind;
using model::TermRecord;

void Reacquisition::completed(const Step& step, const Finished& finished) {
  if (finished.action.purpose != TxnFor::move_lease || !finished.ok() || finished.succeeded() || !lock_.vanished())
    return;
  // Another member has led. Under the replica lease or failsafe mode the next view decides, because an earlier attempt
  // of this member may have been applied first.
  if (!replica_lease_.in_effect() && !failsafe_.leads_by_consent(step)) lock_.forget_lock();
}

bool Reacquisition::is_allowed(const Step& step) const {
  const std::optional<BootTime> deadline = failsafe_.lock_deadline();
  if (!deadline || step.now >= *deadline - step.budgets.stop_budget - step.budgets.renew_every || etcd_.reset_at())
    return false;
  if (!step.rules.l7_nobody_between) return true;
  if (step.keys().leader && step.leader_name() != step.self.name) return false;
  if (step.keys().released && step.keys().released->mod > lock_.lock_mod()) return false;
  return step.term_is_ours() && step.current_term() == step.newest_term() &&
         (!step.sync_active() || step.sync().leader == step.self.name);
}

bool Reacquisition::attempt(Step& step, bool serves, bool may_write) {
  if (!serves || !is_allowed(step)) {
    lock_.forget_lock();
    if (!may_write || step.paused()) return false;
    stop_now(step, "the leader lock no longer exists");
    step.say("demoting: the leader lock no longer exists");
    return true;
  }
  if (lock_.may_take_back() && lock_.names_member(step, lock_.id())) {  // the answer was lost
    lock_.moved(step.keys().leader->mod, step.budgets);
    return false;
  }
  step.set_situation(Situation::reacquires_key);
  step.say("the leader key has disappeared: reacquiring it");
  step.wake(*failsafe_.lock_deadline() - step.budgets.stop_budget - step.budgets.renew_every);
  if (!lock_.may_take_back() || !step.dcs_ready()) return true;
  Txn txn{{absent(KeyKind::leader)}, {put(KeyKind::leader, step.self.name, lock_.id())}, {}};
  if (step.rules.l7_nobody_between) {
    txn.compares.push_back(unchanged(KeyKind::sync, step.keys().sync));
    txn.compares.push_back(unchanged(KeyKind::term, step.keys().term));
  }
  if (step.keys().term) txn.puts.push_back(put(KeyKind::term, step.keys().term->value));
  step.emit(std::move(txn),
            fmt::format("the leader key has disappeared, and there has been no other leader since term {}",
                        step.newest_term()),
            TxnFor::move_lease);
  return true;
}

void Reacquisition::attempt_in_pause(Step& step) {
  if (!step.is_primary() || step.pg().novote || lock_.owns_lock() || !step.dcs_ready()) return;
  if (!step.term_is_ours() || etcd_.reset_at() || step.termless() || step.in_standby_term()) return;
  const TermRecord& last = step.keys().term->value;
  if (last.term < step.newest_term() || last.timeline != step.answers().timeline || !term_of(step, last.timeline))
    return;
  if (step.sync_active() && step.sync().leader != step.self.name) return;
  // The operator may have promoted another member by hand.
  const auto is_newer = [&](const auto& member) { return member.second.value.timeline > last.timeline; };
  if (std::ranges::any_of(step.keys().members, is_newer)) return;
  Claim claim{
      "return",
      fmt::format("the lock expired during the pause, and there has been no other leader since term {}", last.term)};
  claim.sync = current_sync(step);
  claim.continues_term = true;
  acquisition_.acquire(step, leader_and_sync_unchanged(step), claim);
}

}  // namespace pgdba::ha
