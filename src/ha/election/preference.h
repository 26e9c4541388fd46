// Which of several members with the same WAL position should take over after a failure. Safety does not depend on it.
//
// Invariant: among members of equal failover_priority, one that has a copy of every logical slot is preferred.
#pragma once

#include <compare>
#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

// The greater value is preferred.
struct Preference {
  int priority = 0;
  bool has_slot_copies = false;

  auto operator<=>(const Preference&) const = default;
};

Preference preference_of(const Step& step, const std::string& name);

}  // namespace pgdba::ha
