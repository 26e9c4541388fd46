#include "ha/slots/slot_keeper.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "ha/lock/leader_lock.h"
#include "ha/step/keys.h"
#include "ha/step/recorded_positions.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::KeyKind;

SlotsInput slots_input(const Step& step, bool leads) {
  return {step.self.name, leads,          step.self.tags.may_lead(), step.config().pause, &step.keys(),
          &step.config(), &step.answers()};
}

void SlotKeeper::completed(const Step& step, const Finished& finished) {
  if (finished.is<TendLogicalSlots>()) problem_ = finished.ok() ? "" : finished.done.text;
  if (finished.is<SyncSlots>() && !finished.ok()) synced_at_ = step.now + waits::kRetry;
}

void SlotKeeper::warn(Step& step) const {
  if (step.running()) {
    for (model::Condition& warning : Slots::warnings(slots_input(step, lock_.is_owner(step))))
      step.report(std::move(warning));
  }
  if (step.is_standby() && !step.config().slots.empty()) {
    for (const std::string& name : planner_.plan(slots_input(step, lock_.is_owner(step))).copy)
      step.report("slot_not_copied", name);
  }
  if (!problem_.empty()) step.report("slot_missing", problem_);
}

model::Status SlotKeeper::status(const Step& step) const {
  return planner_.status(slots_input(step, true));
}

void SlotKeeper::publish_status(Step& step) {
  if (step.now < status_at_ + step.budgets.publish_every) return;
  status_at_ = step.now;
  model::Status current = status(step);
  current.positions = current_positions(step);
  if (!step.keys().status || !(step.keys().status->value == current))
    step.emit(Txn{{}, {put(KeyKind::status, current)}, {}}, "status");
}

bool SlotKeeper::maintain(Step& step, bool leads) {
  if (!step.running()) return false;
  const SlotsInput in = slots_input(step, leads);
  if (leads) planner_.note_members(in, step.now, lock_.held_since());
  if (leads && !step.config().slots.empty()) {
    const bool urgent = publication_.is_urgent(in, planner_.status(in), step.pg().measured_at);
    if (urgent && step.now >= status_at_ + waits::kRetry) status_at_ = {};
  }
  SlotsPlan plan = planner_.plan(in);
  if (copy_logical_slots(step, in, plan)) return true;
  tend_logical_slots(step, plan);
  if (plan.drop.empty() && plan.make.empty() && plan.advance.empty()) return false;
  BootTime next = synced_at_ + (plan.make.empty() ? waits::kRetry : waits::kRetrySoon);
  if (leads && plan.make.empty()) next = std::max(next, lock_.held_since() + waits::kClientsReturn);
  if (step.waits_until(next)) return false;
  synced_at_ = step.now;
  step.emit(SyncSlots{std::move(plan.drop), std::move(plan.make), std::move(plan.advance)},
            "retaining WAL for other members and for configured slots");
  return true;
}

bool SlotKeeper::copy_logical_slots(Step& step, const SlotsInput& in, const SlotsPlan& plan) {
  const auto turn = copy_turn_.due(in, plan.copy, step.now);
  const model::Member* leader = step.member(step.leader_name());
  if (!turn || step.waits_until(*turn) || leader == nullptr || step.pg().novote) return false;
  copy_turn_.attempted(step.now);
  step.emit(CopySlots{plan.copy, step.leader_name(), leader->conn_url},
            "configured logical slots are missing on this standby");
  return true;
}

void SlotKeeper::tend_logical_slots(Step& step, const SlotsPlan& plan) {
  // A restart may have applied the wal_level that the last attempt lacked.
  if (std::exchange(logical_incarnation_, step.pg().incarnation) != step.pg().incarnation) logical_at_ = {};
  if (plan.make_logical.empty()) problem_.clear();
  if ((plan.make_logical.empty() && plan.advance_logical.empty()) || step.under_way<TendLogicalSlots>()) return;
  if (step.now < logical_at_ + (plan.make_logical.empty() ? waits::kRetry : waits::kMakeSlotAgain)) return;
  logical_at_ = step.now;
  step.emit(TendLogicalSlots{plan.make_logical, plan.advance_logical}, "declared in the configuration");
}

}  // namespace pgdba::ha
