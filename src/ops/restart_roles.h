// Checks that a member's role still permits its restart. Roles can change during a prompt or the restart of another
// member.
#pragma once

#include <string>

#include "ops/action.h"
#include "ops/operations.h"

namespace pgdba::ops {

// Compares the current role of `name` with --role and with action.before. In a paused cluster, this takes more than a
// second.
Outcome<void> check_role_before_restart(ClusterAction& action, const MembersOptions& options, const std::string& name);

}  // namespace pgdba::ops
