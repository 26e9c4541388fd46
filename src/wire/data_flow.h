// Whether WAL and commits advance, as one agent measures it: the object `pgdba.flow` of GET /patroni.
//
// All durations come from that agent's monotonic clock, so the clocks of different servers are never compared.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <string>

namespace pgdba::wire {

inline constexpr std::chrono::milliseconds kStalledAfter{10'000};
inline constexpr std::chrono::milliseconds kCommitsHangAfter{5'000};
inline constexpr std::chrono::milliseconds kSyncStandbyDue{5'000};  // a new standby takes some time to be confirmed

struct DataFlow {
  std::string source;  // of a standby: the server that it is configured to stream from
  // For this standby and for the members that stream from this server: how long the flush position has not moved while
  // the source was ahead. Shorter times than kStalledAfter are left out.
  std::map<std::string, int64_t> stalled_ms;
  // Of a standby: how long it has known of the oldest WAL that it has not replayed. Absent: since before the agent
  // began to measure.
  std::optional<int64_t> replay_lag_ms;

  // The rest applies to a primary.
  int64_t standby_wait_ms = 0;     // the longest current wait of a commit for a synchronous standby
  int64_t disk_wait_ms = 0;        // how long sessions have waited for a write of WAL that does not complete
  int64_t no_sync_standby_ms = 0;  // how long synchronous mode has had no connected synchronous standby
  bool commits_alone = false;      // meanwhile, commits do not wait for one
  bool operator==(const DataFlow&) const = default;
};

}  // namespace pgdba::wire
