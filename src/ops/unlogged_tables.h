// Unlogged tables are not replicated, so every change of the primary empties them.
#pragma once

#include <string>
#include <vector>

#include "ops/action.h"

namespace pgdba::ops {

// The first few on the leader, as DATABASE.TABLE. Takes at most a few seconds.
Result<std::vector<std::string>> unlogged_tables(ClusterAction& action);

// Why a switchover could lose rows of unlogged tables on the leader. Empty if it is known that there are none.
std::string unlogged_rows_at_risk(ClusterAction& action);

}  // namespace pgdba::ops
