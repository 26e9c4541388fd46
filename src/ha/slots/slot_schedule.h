// When declared and protected replication slots are published and copied. slots.h decides which slots a member has.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>

#include "base/lsn.h"
#include "base/time.h"
#include "ha/backoff.h"
#include "ha/slots/slots.h"
#include "model/cluster.h"

namespace pgdba::ha {

// Standbys learn slot positions from the `status` key, which the leader writes only every ttl/3.
//
// Invariant: such a slot that is new or gone, or has stopped moving, is published without waiting for that interval. A
// slot that keeps moving is not, because each advance of a logical copy reads the WAL again from its restart_lsn.
class SlotPublication {
 public:
  // `current` is the status that the leader would write, according to the reading taken at `measured_at`.
  bool is_urgent(const SlotsInput& in, const model::Status& current, BootTime measured_at);

 private:
  struct Position {
    Lsn lsn;
    BootTime since{};
  };
  std::map<std::string, Position> positions_;
};

// A standby restarts to copy logical slots. Standbys do so in the order of their names, so that commits and read-only
// clients always have one.
//
// Invariant: a standby waits until those before it have the slots and all others stream, but at most
// waits::kTurnToCopySlots for each member before it. The limit covers members that cannot copy a slot, and agents that
// do not report their slots.
class SlotCopyTurn {
 public:
  // Call in each step. Returns when to copy `missing`, or nullopt if it is empty.
  std::optional<BootTime> due(const SlotsInput& in, const std::set<std::string>& missing, BootTime now);
  void attempted(BootTime now);

 private:
  std::set<std::string> missing_;
  BootTime missing_since_{};
  std::optional<BootTime> others_ready_since_;
  std::set<std::string> attempted_;
  Backoff backoff_{waits::kCopySlotsAgain};
  BootTime retry_at_{};  // for attempted_
};

}  // namespace pgdba::ha
