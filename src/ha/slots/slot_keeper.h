// Carries out the plans of slots.h, and publishes the leader's `status` key with the slots' positions.
//
// Invariant: a missing slot is created at once, because a standby waits for it. Otherwise, slots are advanced and
// dropped at most once a second, and not before a new leader has served its first clients.
#pragma once

#include <string>

#include "ha/slots/slot_restart.h"
#include "ha/slots/slot_schedule.h"
#include "ha/slots/slots.h"
#include "ha/step/step.h"

namespace pgdba::ha {

class LeaderLock;

// For a running server.
SlotsInput slots_input(const Step& step, bool leads);

class SlotKeeper {
 public:
  explicit SlotKeeper(const LeaderLock& lock) : lock_(lock) {}

  void completed(const Step& step, const Finished& finished);
  void warn(Step& step) const;
  [[nodiscard]] model::Status status(const Step& step) const;
  void publish_status(Step& step);
  // Returns true if it has requested a local action.
  bool maintain(Step& step, bool leads);

  // Stops a standby by copying its missing slots, if the operator restarts it anyway. Returns true if it does.
  bool copy_during_restart(Step& step, bool restart_requested);

  [[nodiscard]] const SlotRestart& restart() const { return restart_; }
  void begin_tenure() {
    synced_at_ = {};
    restart_.withdraw();
  }

 private:
  bool copy_logical_slots(Step& step, const SlotsInput& in, const SlotsPlan& plan);
  void request_copy(Step& step, const SlotsPlan& plan);
  void tend_logical_slots(Step& step, const SlotsPlan& plan);

  const LeaderLock& lock_;

  Slots planner_;
  SlotPublication publication_;
  SlotCopyTurn copy_turn_;
  SlotRestart restart_;
  bool needed_for_commits_ = false;  // only that keeps this standby from copying slots
  bool copied_for_restart_ = false;
  BootTime synced_at_{};
  BootTime status_at_{};
  BootTime logical_at_{};
  uint64_t logical_incarnation_ = 0;  // the postmaster that logical_at_ refers to
  std::string problem_;               // why a declared slot could not be created
};

}  // namespace pgdba::ha
