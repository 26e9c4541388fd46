// Standby clusters in operations: commands that need a primary, and changes of the `standby_cluster` setting.
#pragma once

#include <string>
#include <string_view>

#include "ops/action.h"

namespace pgdba::ops {

// Fails in a standby cluster. `what` completes "cannot ...".
Outcome<void> require_primary(const ClusterAction& action, std::string_view what);

// Before a demotion. `config`: the current dynamic configuration.
void warn_of_dropped_slots(const ClusterAction& action, const std::string& config);

// Before a promotion, which continues from the standby leader's WAL even if another member has more.
void warn_of_discarded_wal(ClusterAction& action, const Sight& before);

enum class RoleChange { none, demotion, promotion };

// Compares two dynamic configurations, validates the new `standby_cluster`, and warns of a demotion or promotion.
Outcome<RoleChange> check_role_change(ClusterAction& action, const std::string& before, const std::string& after,
                                      bool force);
Outcome<void> await_role_change(ClusterAction& action, RoleChange change);
// Repeats the leader's warning after a promotion.
void warn_of_abandoned_archive(const ClusterAction& action, const Sight& status);

}  // namespace pgdba::ops
