// pgBackRest labels a backup with the local time, and refuses a label that is not later than all existing ones.
#pragma once

#include <string>
#include <vector>

#include "base/time.h"

namespace pgdba::backup {

// The value of TZ for the next backup. It is UTC, unless a label from a zone east of UTC is still in the future; then
// it is the nearest zone in which that time has passed. `names`: the entries of the stanza's backup directory.
std::string label_time_zone(const std::vector<std::string>& names, WallTime now);

}  // namespace pgdba::backup
