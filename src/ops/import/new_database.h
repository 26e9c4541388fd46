// The new database in the cluster, from its creation until it is opened or dropped.
#pragma once

#include <cstdint>

#include "ops/app/database_locale.h"
#include "ops/import/import_run.h"

namespace pgdba::ops::imports {

Result<void> create_database(ImportRun& run, const DatabaseLocale& locale);  // read-only; connects `run.target`
// The same locale can sort differently with another version of the C library or ICU.
Result<void> warn_of_another_sort_order(ImportRun& run);
std::string register_application_sql(const ImportRun& run);

// Drops the plain indexes of large tables, because building them after the copy is faster than maintaining them.
Result<void> defer_indexes(ImportRun& run, const std::vector<std::string>& tables);
Result<void> build_deferred_indexes(ImportRun& run);
// Drops the constraints that are NOT VALID, because old rows may violate them. open_database() restores them.
Result<void> defer_constraints(ImportRun& run);
Result<void> refresh_materialized_views(ImportRun& run);  // those that are populated on the source
Result<void> analyze_database(ImportRun& run);

Result<void> open_database(ImportRun& run);
Result<void> drop_database_and_roles(ImportRun& run);  // and the record

}  // namespace pgdba::ops::imports
