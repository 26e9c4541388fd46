// Finds archived WAL that a standby has stopped short of. PostgreSQL waits alike at the end of the archive, at a
// damaged or missing segment, and before a timeline whose predecessor has no history file.
#pragma once

#include <cstdint>
#include <string>

#include "model/local.h"
#include "pg/server/server.h"

namespace pgdba::pg {

// Tries standby_cluster.restore_command for the current segment, the next two segments and four timelines. Returns
// the first file that has not been replayed, or an empty string.
Task<Result<std::string>> find_unreplayed_wal(Server& server, model::Position replayed, uint64_t segment_size);

}  // namespace pgdba::pg
