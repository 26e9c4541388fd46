// Detects DDL on the source, which logical replication does not transfer.
//
// Each object has a hash of its catalog rows, without the fields that VACUUM, TRUNCATE, REINDEX and REFRESH change.
// The sum of the hashes is cheap enough for the write pause; the objects are named only if it differs.
#pragma once

#include <string>
#include <vector>

#include "ops/import/import_run.h"

namespace pgdba::ops::imports {

Result<void> store_source_schema(ImportRun& run);
Result<std::vector<std::string>> schema_changes(ImportRun& run);  // "table public.t was changed"
Result<void> require_unchanged_schema(ImportRun& run);

}  // namespace pgdba::ops::imports
