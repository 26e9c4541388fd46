// Protects the logical slots that an operation has created on a primary with a single standby.
#pragma once

#include "ops/action.h"

namespace pgdba::ops {

// That standby needs a restart to copy them, and never restarts by itself because commits depend on it
// (ha/slots/slot_restart.h). Call this at the end of a confirmed operation that has made clients wait anyway.
// Returns a warning if a slot remains without a copy, or else an empty string.
std::string copy_slots_to_only_standby(ClusterAction& action, const deploy::TargetOptions& target);

}  // namespace pgdba::ops
