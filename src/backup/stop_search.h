// Finds the last WAL record that recovery may replay for a target:
//
//   time     the last commit, abort or PREPARE TRANSACTION before the first one that is later than the target
//   LSN      the last record that starts before it, or a commit that starts at it
//   name     the first restore point with that name
//   latest   the last record
//
// Except for a name, the search starts near the target, so it reads only a few segments.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "backup/recovery_target.h"
#include "backup/span.h"

namespace pgdba::backup {

struct WalRecord {
  uint64_t start = 0, end = 0;
};
struct StopSearch {
  std::optional<WalRecord> last;  // nullopt: no such record follows the backup's consistency point
  bool reached = false;           // false: the route ends before the target
};

// Provides a segment as a local file and returns its path. The file may be overwritten by the next call.
using FetchSegment = std::function<Result<std::string>(const std::string& name)>;

// `route` must not be empty. `consistent`: the backup's consistency point.
Result<StopSearch> find_stop(const WalRoute& route, const RecoveryTarget& target, uint64_t consistent,
                             const FetchSegment& fetch);

// The locations of all CREATE TABLESPACE records from the start of `route` until the position `end`.
Result<std::vector<std::string>> find_created_tablespaces(const WalRoute& route, uint64_t end,
                                                          const FetchSegment& fetch);

}  // namespace pgdba::backup
