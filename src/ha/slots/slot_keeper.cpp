#include "ha/slots/slot_keeper.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "ha/lock/leader_lock.h"
#include "ha/slots/logical_slots.h"
#include "ha/step/keys.h"
#include "ha/step/recorded_positions.h"
#include "ha/sync/standby_streams.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::KeyKind;

namespace {

// Whether any slot other than the members' needs attention. Otherwise, some work of each step is skipped.
bool has_user_slots(const Step& step) {
  const auto& status = step.keys().status;
  return !step.config().slots.empty() ||
         (status && !(status->value.logical_slots.empty() && status->value.lost_slots.empty())) ||
         std::ranges::any_of(step.answers().slots, [](const model::Slot& slot) { return slot.kind.logical; });
}

bool can_copy_slots(const Step& step) {
  return step.member(step.leader_name()) != nullptr && !step.pg().novote;
}

}  // namespace

SlotsInput slots_input(const Step& step, bool leads) {
  SlotsInput in{step.self.name, leads,          step.self.tags.may_lead(), step.config().pause, &step.keys(),
                &step.config(), &step.answers()};
  in.adopts = step.self.generated_config;
  if (leads) in.replicated = flushed_by_sync_standbys(step);
  return in;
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
  if (step.running() && has_user_slots(step)) {
    const SlotsInput in = slots_input(step, lock_.is_owner(step));
    const SlotsPlan plan = planner_.plan(in);
    for (const std::string& name : plan.not_copied) step.report("slot_not_copied", name);
    for (const std::string& name : plan.left_behind) step.report("slot_left_behind", name);
    if (needed_for_commits_ && !plan.copy.empty()) step.report("slot_copy_needs_restart", step.self.name);
    for (const model::Slot& slot : step.answers().slots) {
      if (slot.direct && in.replicated && !is_table_sync_slot(slot)) step.report("direct_consumer", slot.name);
    }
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
  if (leads && has_user_slots(step)) {
    const bool urgent = publication_.is_urgent(in, planner_.status(in), step.pg().measured_at);
    if (urgent && step.now >= status_at_ + waits::kRetry) status_at_ = {};
  }
  SlotsPlan plan = planner_.plan(in);
  if (copy_logical_slots(step, in, plan)) return true;
  tend_logical_slots(step, plan);
  if (plan.drop.empty() && plan.make.empty() && plan.advance.empty() && plan.adopt.empty() && plan.forget.empty())
    return false;
  BootTime next = synced_at_ + (plan.make.empty() ? waits::kRetry : waits::kRetrySoon);
  if (leads && plan.make.empty()) next = std::max(next, lock_.held_since() + waits::kClientsReturn);
  if (step.waits_until(next)) return false;
  synced_at_ = step.now;
  step.emit(SyncSlots{std::move(plan.drop), std::move(plan.make), std::move(plan.advance), std::move(plan.adopt),
                      std::move(plan.forget)},
            "retaining WAL for other members and for configured slots");
  return true;
}

bool SlotKeeper::copy_logical_slots(Step& step, const SlotsInput& in, const SlotsPlan& plan) {
  const auto turn = copy_turn_.due(in, plan.copy, step.now);
  if (!turn || step.waits_until(*turn) || !can_copy_slots(step)) {
    restart_.withdraw();
    needed_for_commits_ = false;
    return false;
  }
  if (in.adopts) {
    if (!step.dcs_ready()) return false;
    const SlotRestart::Verdict verdict = restart_.request(in, step.now);
    needed_for_commits_ = verdict == SlotRestart::Verdict::needed_for_commits;
    if (verdict == SlotRestart::Verdict::wait) step.wake(step.now + waits::kRetrySoon);
    if (verdict != SlotRestart::Verdict::proceed) return false;
  }
  request_copy(step, plan);
  return true;
}

bool SlotKeeper::copy_during_restart(Step& step, bool restart_requested) {
  if (!restart_requested) copied_for_restart_ = false;
  if (!restart_requested || copied_for_restart_ || !step.self.generated_config || !step.is_standby() ||
      !step.local_ready() || !can_copy_slots(step))
    return false;
  copied_for_restart_ = true;
  const SlotsPlan plan = planner_.plan(slots_input(step, false));
  if (!plan.copy.empty()) request_copy(step, plan);
  return !plan.copy.empty();
}

void SlotKeeper::request_copy(Step& step, const SlotsPlan& plan) {
  copy_turn_.attempted(step.now);
  CopySlots copy{plan.copy, step.leader_name(), step.member(step.leader_name())->conn_url, plan.copy};
  std::erase_if(copy.undeclared, [&](const std::string& name) { return step.config().slots.contains(name); });
  step.emit(std::move(copy), "logical slots of the primary are missing on this standby");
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
