// Prepares a standby for a new timeline when its last complete WAL segment ends within a record.
//
// This is typical after a primary had no space for the next segment. The new timeline begins where that record began,
// but PostgreSQL would request the next segment to complete it. The standby could not stream until the primary reached
// that segment, and would then acknowledge WAL beyond a gap. Recovery prefers the newer timeline's file, so creating
// that file hides the incomplete record.
//
// Invariant: no existing WAL is changed. The files are those that streaming up to the fork would have left.
#pragma once

#include "pg/server/server.h"

namespace pgdba::pg {

// Before a start with `config`. Does nothing unless the measurement of WAL found such a record. Fails if the upstream
// server does not respond, because the standby must not start unprepared (R7).
Task<Result<void>> hide_incomplete_record(Server& server, model::PgConfig config);

}  // namespace pgdba::pg
