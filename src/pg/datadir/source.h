// What a clone has to know of its source beforehand: how large it is, and which folders it has elsewhere.
#pragma once

#include <cstdint>
#include <vector>

#include "pg/datadir/elsewhere.h"
#include "pg/server/server.h"

namespace pgdba::pg {

struct SourceData {
  std::vector<SourceTablespace> tablespaces;
  uint64_t bytes = 0;  // of its data directory, without WAL and tablespaces
};

// Another member's server, with the rewind login and without the timeouts that an operator has set for all roles.
net::PgTarget source_target(const Server& server, const HostPort& source);

// Whoever may not ask gets none of it: then pg_basebackup fails where a folder is not empty, and overwrites nothing.
Task<SourceData> ask_source(Server& server, HostPort source, BootTime deadline);

}  // namespace pgdba::pg
