// Lets standbys follow a new primary when their last WAL segment ends within a record.
//
// This is typical after the old primary had no space for the next segment. The new timeline begins where that record
// began, but such a standby requests the next segment, and cannot stream until the new primary has reached it. Without
// a synchronous standby, the primary writes almost nothing. The leader therefore switches segments while a running
// member does not stream.
//
// Invariant: only the timeline's first segment is skipped, unless a member has replayed up to the fork and requests
// later WAL; the limit is then the largest size of a record. Nothing is skipped on a full disk or in a paused cluster.
#pragma once

#include "agent/local_pg.h"
#include "agent/rest/node.h"
#include "agent/surroundings.h"

namespace pgdba::agent {

// Runs until canceled.
Task<void> skip_incomplete_records(rest::Node& node, LocalPg& local, const Surroundings& surroundings);

}  // namespace pgdba::agent
