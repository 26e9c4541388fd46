// The tags replicatefrom, nostream and clonefrom in a plan. There is no WAL archive, so a nostream member stays behind.
#pragma once

#include <string>
#include <string_view>

#include "plan.h"

namespace pgdba::sim {

class World;

// Ordinary plans, all of which have these tags.
inline constexpr std::string_view kCascadeFocus = "cascades";

// Uses a random sequence of its own, so the rest of the plan is unchanged.
void draw_cascades(Plan& plan);

// Why a standby does not replicate as its tags request; empty if it does.
std::string misplaced_standby(World& world, int member);

}  // namespace pgdba::sim
