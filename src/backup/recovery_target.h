// The recovery target as the user specifies it.
#pragma once

#include <string>
#include <string_view>

#include "base/error.h"
#include "base/lsn.h"
#include "base/time.h"
#include "wire/backup_jobs.h"

namespace pgdba::backup {

using wire::RecoveryTarget;

// "latest", a time (backup/time_text.h), an LSN, a backup's label, or the name of a restore point. The prefix "name:"
// marks a name that would otherwise be read as one of the others.
Result<RecoveryTarget> parse_recovery_target(std::string_view text, WallTime now);

// "2026-12-18 15:04:05 +0100" in the caller's zone.
std::string format_here(WallTime time);
// Also shows the time in UTC if that differs from local time.
std::string describe(const RecoveryTarget& target);

}  // namespace pgdba::backup
