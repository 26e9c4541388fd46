// Reads how far the synchronous standbys of a server have flushed its WAL.
//
// Invariant: the result is no later than the position up to which PostgreSQL acknowledges commits. The query writes
// nothing. A role that cannot read pg_stat_replication uses the standbys' slots, which follow their flush positions.
#pragma once

#include <chrono>
#include <cstdint>
#include <limits>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/lsn.h"

namespace pgdba::pool {

inline constexpr Lsn kEndOfWal{std::numeric_limits<uint64_t>::max()};

struct StandbySample {
  Lsn flushed;             // by the server itself
  Lsn replicated;          // kEndOfWal: commits wait for no standby
  std::string unreadable;  // the name of a listed standby whose position this role cannot read
  std::vector<int64_t> pids;
};

// `pids`: the backends to look for, separated by commas.
std::string standby_sample_sql(std::string_view pids, std::chrono::milliseconds pause);
// A null value is an empty string.
std::optional<StandbySample> read_standby_sample(const std::vector<std::vector<std::string>>& rows);

}  // namespace pgdba::pool
