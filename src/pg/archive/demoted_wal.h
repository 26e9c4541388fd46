// The last WAL segment of a demoted cluster, which has its shutdown checkpoint.
//
// PostgreSQL never archives this segment, because it is not full. A cluster that reads only the archive would then be
// promoted before that checkpoint, and the demoted one could not follow it.
//
// Invariant: the segment is archived only in a standby term. No server continues its timeline then.
#pragma once

#include <string>

#include "base/error.h"
#include "model/local.h"
#include "pg/datadir/control.h"
#include "pg/layout.h"

namespace pgdba::pg {

// Copies the segment in which the WAL ends at `end` to the Archiver's queue, if this stopped server wrote it and it is
// not archived. Returns its name, or an empty string. Blocking.
Result<std::string> set_last_segment_aside(const Layout& layout, const ControlData& control,
                                           const model::Position& end);

}  // namespace pgdba::pg
