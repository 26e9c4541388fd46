// Unlogged tables are not replicated, so every change of the primary empties them.
#pragma once

#include <string>

#include "ops/action.h"

namespace pgdba::ops {

// Names those on the leader, or reports that they could not be looked up. Takes at most a few seconds.
void warn_of_unlogged_tables(ClusterAction& action);

// Why a switchover could lose rows of unlogged tables on the leader. Empty if it is known that there are none.
std::string unlogged_rows_at_risk(ClusterAction& action);

}  // namespace pgdba::ops
