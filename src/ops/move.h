// The parts of `pgdba cluster switchover` that a restart uses as well.
#pragma once

#include <string>

#include "ops/action.h"

namespace pgdba::ops {

// Fails with the figures if a switchover or failover would be unsafe. A member that has just rejoined streams shortly
// before it becomes synchronous, so that case waits instead. So does a candidate without a copy of a logical slot.
Outcome<void> check_safe_soon(ClusterAction& action, const MoveOptions& options);

// Requests a switchover or failover, waits until there is a new leader and the old one follows it, and returns the new
// leader. The caller has checked safety and obtained any confirmation.
Outcome<std::string> carry_out_move(ClusterAction& action, const MoveOptions& options);

}  // namespace pgdba::ops
