// The parts of `pgdba cluster switchover` that a restart uses as well.
#pragma once

#include <string>

#include "ops/action.h"

namespace pgdba::ops {

// Why a switchover or failover would be unsafe, with numbers. A member that has just come back streams a moment before
// the leader counts on it: that is worth a wait, not a refusal.
Outcome<void> check_safe_soon(ClusterAction& action, const MoveOptions& options);

// Orders a switchover or failover and waits until another member leads and the old leader follows; returns who leads.
// Whether it is safe has been looked at, and whoever has to has been asked.
Outcome<std::string> carry_out_move(ClusterAction& action, const MoveOptions& options);

}  // namespace pgdba::ops
