// Finds standbys that are connected to the local primary but receive no WAL.
#pragma once

#include <set>
#include <string>

#include "pg/server/server.h"

namespace pgdba::pg {

// Those of `names` that lack flushed WAL and report no progress for `timeout`. Returns as soon as none is left.
Task<Result<std::set<std::string>>> find_stalled_standbys(Server& server, std::set<std::string> names,
                                                          Duration timeout);

}  // namespace pgdba::pg
