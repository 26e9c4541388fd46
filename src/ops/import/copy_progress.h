// The progress of the subscription's first copy, and the state of its slot.
#pragma once

#include <string>
#include <vector>

#include "ops/import/import_run.h"
#include "ops/import/inventory.h"

namespace pgdba::ops::imports {

ImportStatus status_of_record(const ImportRun& run);
// Sizes are those of the source's tables, without indexes.
Result<void> read_copy_progress(ImportRun& run, const std::vector<SourceTable>& tables, ImportStatus& status);
// Fails with Errc::not_found if the slot is lost, because the import cannot continue then.
Result<void> read_slot_state(ImportRun& run, ImportStatus& status);

// Waits until all tables are copied, through restarts of the source and failovers of the cluster. Then builds the
// indexes, the materialized views and the statistics.
Result<void> complete_copy(ImportRun& run);

}  // namespace pgdba::ops::imports
