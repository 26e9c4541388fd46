// The value of synchronized_standby_slots, with which PostgreSQL 17 and later hold back the consumers of failover
// slots.
//
// Invariant: while commits wait for standbys, the list is not empty, and what all its members have flushed would also
// satisfy a commit. PostgreSQL waits for every listed slot, so a member that does not stream is left out if possible.
#pragma once

#include <string>

#include "model/config.h"
#include "model/local.h"

namespace pgdba::ha {

// For a primary with these names as synchronous_standby_names.
std::string synchronized_standby_slots(const model::PgAnswers& pg, const model::SyncNames& names,
                                       const model::DynamicConfig& config);

}  // namespace pgdba::ha
