// Failsafe mode: its share of the ordinary plans, its own focus, and the failures that rules F1 to F6 prevent.
#pragma once

#include <string_view>

#include "plan.h"

namespace pgdba::sim {

class World;

inline constexpr std::string_view kFailsafeFocus = "failsafe";

// Uses a random generator of its own, so that the rest of the plan is unchanged.
void draw_failsafe(Plan& plan);
// Carries out Fault::Kind::failsafe_outage: the scene of the plan's rule, or else a random outage.
void inject_failsafe_outage(World& world, uint64_t dice);

}  // namespace pgdba::sim
