#include "ha/lock/leader_lock.h"

#include "ha/step/keys.h"
#include "ha/step/recorded_positions.h"

namespace pgdba::ha {

using model::KeyKind;

void LeaderLock::begin_tenure(const Step& step, model::Revision leader_mod, model::Term term, EtcdTerm etcd_term) {
  acquired(leader_mod, term, step.now, step.budgets, etcd_term);
  held_since_ = step.now;
}

void LeaderLock::inherit(const Step& step) {
  adopt(step.view.guardian_page);
  held_since_ = step.now;
}

void LeaderLock::note_result(const Step& step, const Finished& finished) {
  if (finished.action.lane == Lane::lease) completed(finished.done, step.budgets);
  if (finished.is<Txn>() && finished.failed()) ask_now();
  if (finished.action.purpose == TxnFor::release && finished.succeeded()) forget_lock();
  if (finished.action.purpose != TxnFor::move_lease) return;
  if (finished.succeeded()) moved(finished.done.revision, step.budgets);
  if (finished.not_applied()) move_ended();
}

void LeaderLock::note_etcd_reset(const Step& step) {
  if (is_owner(step) || lock_mod() > step.keys().revision) forget_lock();
  forget_answers();
}

void LeaderLock::observe(const Step& step) {
  const auto& leader = step.keys().leader;
  if (!leader && step.keys_are_current() && owns_lock() && !vanished()) vanish();
  // The watch can show a move before the transaction is answered. No other member uses that lease.
  if (move_to() != 0 && names_member(step, move_to())) moved(leader->mod, step.budgets);
}

void LeaderLock::renew(Step& step) {
  if (const auto action = next(step.now, step.budgets)) sent(step.emit(*action, "lease"), *action);
}

bool LeaderLock::is_owner(const Step& step) const {
  if (!step.has_keys() || !owns_lock() || vanished()) return false;
  return step.keys().leader && step.leader_name() == step.self.name && step.keys().leader->mod == lock_mod();
}

bool LeaderLock::names_member(const Step& step, model::LeaseId lease) const {
  return lease != 0 && step.keys().leader && step.leader_name() == step.self.name && step.keys().leader->lease == lease;
}

Compare LeaderLock::still_held() const {
  return at_revision(KeyKind::leader, lock_mod());
}

bool LeaderLock::forget_if_replaced(const Step& step) {
  if (!step.keys_are_current() || !owns_lock() || (step.keys().leader && step.keys().leader->mod == lock_mod()))
    return false;
  forget_lock();
  return true;
}

void LeaderLock::move_to_new_ttl(Step& step) {
  if (move_to() == 0 || !is_owner(step) || !step.dcs_ready() || !may_move() || !move_is_timely(step.now, step.budgets))
    return;
  begin_move();
  step.emit(Txn{{still_held(), unchanged(KeyKind::config, step.keys().config)},
                {put(KeyKind::leader, step.self.name, move_to())},
                {}},
            "ttl was changed: moving the leader lock to a new lease", TxnFor::move_lease);
}

static void delete_leader_key(Step& step, model::Revision revision, const std::string& why) {
  Txn txn{{at_revision(KeyKind::leader, revision)},
          {put(KeyKind::released, model::Released{step.newest_term(), step.self.name})},
          {key_of(KeyKind::leader)}};
  if (step.stopped() && step.pg().control && step.pg().control->state == model::ControlState::shut_down) {  // H6
    model::Status status = step.keys().status ? step.keys().status->value : model::Status{};
    status.positions = current_positions(step);
    if (!status.positions.members.empty()) txn.puts.push_back(put(KeyKind::status, status));
  }
  step.emit(std::move(txn), why, TxnFor::release);
}

void LeaderLock::release(Step& step, const std::string& why) const {
  if (step.dcs_ready() && owns_lock()) delete_leader_key(step, lock_mod(), why);
}

// An acquisition was applied late, or a change of term failed. The key would never expire.
bool LeaderLock::release_unusable(Step& step) const {
  if (!step.keys().leader || step.keys().leader->lease != id() || id() == 0) return false;
  delete_leader_key(step, step.keys().leader->mod,
                    "the leader lock names this member, but this member cannot be promoted");
  return true;
}

}  // namespace pgdba::ha
