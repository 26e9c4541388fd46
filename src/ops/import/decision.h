// The write pause and the two ways in which an import ends.
#pragma once

#include <functional>

#include "ops/import/import_run.h"
#include "ops/import/inventory.h"

namespace pgdba::ops::imports {

// Makes the source read-only, runs `work`, stores the decision and opens the new database. After a failure or a signal
// before the decision, the source is made writable again.
Outcome<void> switch_over(ImportRun& run, Duration max_pause, const std::function<Result<void>()>& work);
// Completes an import that has been decided.
Outcome<ImportStatus> complete_import(ImportRun& run);
// Removes an import that has not been decided. Without `with_source`, the source is left as it is.
Result<void> undo_import(ImportRun& run, bool with_source = true);

// The checksums of the source's tables that are not published.
Result<std::string> read_unpublished_digest(ImportRun& run, const std::vector<SourceTable>& tables);

}  // namespace pgdba::ops::imports
