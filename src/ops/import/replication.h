// The publication and the slot on the source, and the subscription in the new database.
#pragma once

#include <string>
#include <vector>

#include "ops/import/import_run.h"
#include "ops/import/inventory.h"

namespace pgdba::ops::imports {

// `full`: sets REPLICA IDENTITY FULL on the tables in the record; otherwise restores their identity.
Result<void> set_replica_identities(Database& database, const Record& record, bool full);
Result<void> create_replication(ImportRun& run, const std::vector<SourceTable>& tables);  // disabled
Result<void> enable_subscription(ImportRun& run);   // with the current address and password of the source
Result<void> disable_subscription(ImportRun& run);  // returns when its workers have exited
Result<void> copy_table_again(ImportRun& run, const std::string& table);

// Returns when the cluster has committed everything that the source had committed at the call.
Result<void> catch_up(ImportRun& run, Duration timeout);
// The tables whose changes are waiting in the slot. The subscription must be disabled.
Result<std::vector<std::string>> tables_changed_in_slot(ImportRun& run);

// The condition on pg_replication_slots for all slots of the import.
std::string own_slots_condition(const Record& record);
Result<void> remove_from_source(ImportRun& run);
Result<void> drop_subscription(ImportRun& run);  // without contacting the source

}  // namespace pgdba::ops::imports
