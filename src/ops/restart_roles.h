// Checks that a member's role still permits its restart. Roles can change during a prompt or the restart of another
// member.
#pragma once

#include <string>

#include "ops/action.h"
#include "ops/operations.h"

namespace pgdba::ops {

// Fails if --role selected the leader and that member has lost the lock since action.before.
Outcome<void> check_selected_leader(ClusterAction& action, const MembersOptions& options);

// Fails if the role of `name` has changed so that it must not be restarted, or if its agent would defer the restart.
// In a paused cluster, this takes more than a second.
Outcome<void> check_role_before_restart(ClusterAction& action, const MembersOptions& options, const std::string& name);

}  // namespace pgdba::ops
