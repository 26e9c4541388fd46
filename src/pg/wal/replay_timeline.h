// The timeline of a standby's last replayed record (W4), which no SQL function tells.
#pragma once

#include <cstdint>
#include <optional>

#include "pg/server/server.h"

namespace pgdba::pg {

// `streamed`: the timeline that this postmaster was last seen streaming, or 0. `replayed` was read before this call.
// nullopt: it is not known in time.
Task<std::optional<uint32_t>> timeline_of_replay(Server& server, uint32_t streamed, Lsn replayed, BootTime deadline);

}  // namespace pgdba::pg
