// What differs between the versions of pgBackRest. `version_output` is that of `pgbackrest version`.
#pragma once

#include <string>
#include <string_view>

#include "backup/runner.h"
#include "base/error.h"
#include "wire/backup_plan.h"

namespace pgdba::backup {

std::string ask_pgbackrest_version(Runner& runner);  // empty if the program is missing or fails

// Errc::denied if this version cannot use the repository. An unknown version passes, so that the next command reports
// why the program does not run.
Result<void> check_pgbackrest_version(std::string_view version_output, const wire::BackupPlan& plan);

// Whether `restore` and `expire` fail by default for a backup with invalid page checksums.
bool stops_at_invalid_pages(std::string_view version_output);

std::string_view pgbackrest_source();  // the package repository with current versions for this machine

}  // namespace pgdba::backup
