// Makes a database read-only or writable for applications. The setting applies to new sessions, so each change also
// terminates the existing ones.
#pragma once

#include <string>

#include "ops/import/import_run.h"

namespace pgdba::ops::imports {

// A regular expression for the roles that providers of managed databases use themselves.
inline constexpr const char* kProviderRoles =
    "^(rds_.*|rds(admin|repladmin|topmgr|proxyadmin)|cloudsql.*|alloydb.*|azure_.*|azuresu|neon_.*|cloud_admin|"
    "supabase_.*|_aiven|_dodb.*)$";

// Selects `pid` and `rolname` of the sessions that a pause terminates, and of the caller's.
std::string application_sessions_query();
// An empty value removes the setting.
std::string set_read_only_sql(const std::string& database, const std::string& value);
// Returns when every other session that existed or was starting at the call has exited.
Result<void> terminate_sessions(Database& database);

Result<void> pause_source(ImportRun& run);
Result<void> resume_source(ImportRun& run);  // does nothing unless the record says that it is paused

}  // namespace pgdba::ops::imports
