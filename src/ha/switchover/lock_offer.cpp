#include "ha/switchover/lock_offer.h"

#include "ha/lock/leader_lock.h"
#include "ha/step/keys.h"

namespace pgdba::ha {

using model::KeyKind;

const model::Switchover* own_switchover(const Step& step, model::Switchover::State state) {
  const auto& key = step.keys().switchover;
  return key && key->value.from == step.self.name && key->value.term == step.newest_term() && key->value.state == state
             ? &key->value
             : nullptr;
}

void LockOffer::completed(const Finished& finished) {
  // A successful write changes the revision that an earlier, unanswered one compares.
  if (finished.action.purpose == TxnFor::switchover && !finished.not_applied()) unanswered_ = finished.unanswered();
}

Txn LockOffer::publication(const Step& step, const model::Switchover& record) const {
  return {{lock_.still_held(), unchanged(KeyKind::switchover, step.keys().switchover)},
          {put(KeyKind::switchover, record)},
          {}};
}

void LockOffer::make_unplanned(Step& step, const std::string& to, Lsn wal_end, const std::string& for_history,
                               const std::string& why) const {
  model::Switchover record;
  record.state = model::Switchover::State::stopped;
  record.from = step.self.name;
  record.to = to;
  record.term = step.newest_term();
  record.handover = true;
  record.hold_ms = 1500;
  record.shutdown_lsn = wal_end;
  record.reason = for_history;
  step.emit(publication(step, record), why, TxnFor::switchover);
}

bool LockOffer::cancel(Step& step, const std::string& why, bool blocked) const {
  using State = model::Switchover::State;
  if (!step.rules.h2_cancel_before_restart || !step.rules.s1_abort_by_cas) return true;
  const auto& key = step.keys().switchover;
  const bool open = key && key->value.from == step.self.name &&
                    (key->value.state == State::draining || key->value.state == State::stopped);
  if (!open && !unanswered_) return true;
  if (!step.dcs_ready()) return false;
  model::Switchover aborted = open ? key->value : model::Switchover{};
  aborted.from = step.self.name;
  aborted.blocked = blocked;
  if (!open) aborted.term = step.newest_term();
  aborted.state = State::aborted;
  aborted.reason = why;
  step.emit(Txn{{unchanged(KeyKind::switchover, key), lock_.still_held()}, {put(KeyKind::switchover, aborted)}, {}},
            why, TxnFor::switchover);
  return false;
}

bool LockOffer::none_stands(Step& step) const {
  if ((made_after_crash_ || planned_at_ != BootTime{}) && !step.dcs_ready()) return false;
  return (own_switchover(step, model::Switchover::State::stopped) == nullptr && !unanswered_) ||
         cancel(step, "the primary is restarting");
}

}  // namespace pgdba::ha
