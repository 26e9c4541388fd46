// What a clone needs to know about its source in advance: its size and its external directories.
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

// Empty without the privilege to query this. pg_basebackup then fails on a nonempty directory, and overwrites nothing.
Task<SourceData> ask_source(Server& server, HostPort source, BootTime deadline);

}  // namespace pgdba::pg
