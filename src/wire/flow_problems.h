// The problems that follow from the members' reports in data_flow.h.
#pragma once

#include <vector>

#include "wire/sight.h"

namespace pgdba::wire {

// Sets `stalled_seconds` of each member, and raises the `lag_seconds` of a stalled one to it.
void mark_stalled_members(Sight& status);

// Whether the tags allow any member to be a synchronous standby, whatever its current state.
bool has_sync_candidate(const Sight& status);

model::Conditions find_flow_problems(const Sight& status);

// The members that stream from each other in a circle. The agents end that themselves unless the cluster is paused.
std::vector<std::string> members_in_a_circle(const Sight& status);

}  // namespace pgdba::wire
