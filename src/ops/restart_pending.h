// Determines which members have a pending restart while a configuration change may still be in progress.
#pragma once

#include <string>
#include <vector>

#include "ops/action.h"

namespace pgdba::ops {

// The members whose pending_restart in `now` may be outdated: they have not loaded the newest configuration, their
// PostgreSQL does not respond, or their agent responded in `earlier` but not in `now`.
std::vector<std::string> members_with_outdated_reports(const Sight& earlier, const Sight& now);

// Waits for current reports and stores them in action.before. Returns the members whose reports are still outdated.
std::vector<std::string> await_restart_reports(ClusterAction& action);

}  // namespace pgdba::ops
