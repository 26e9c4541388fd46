// Which requests of a server a cancel may have reached (canceled_commits.h), and the state of their confirmation
// (commit_confirmer.h).
#pragma once

#include <cstddef>
#include <cstdint>
#include <limits>
#include <string>
#include <vector>

namespace pgdba::pool {

struct CancelOverlap {
  static constexpr uint64_t kUnbounded = std::numeric_limits<uint64_t>::max();

  [[nodiscard]] bool active() const { return until != 0; }

  uint64_t until = 0;        // requests with a lower number are affected
  bool permanent = false;    // a signal may arrive at any later time
  bool rolled_back = false;  // the next ReadyForQuery follows an error or a ROLLBACK
  size_t confirmed = 0;      // bytes at the beginning of Server::held that may be passed on
};

// Of a server whose responses are withheld.
struct ConfirmationWait {
  int64_t since = 0, retry_at = 0;
  int attempts = 0;
  uint64_t helper = 0;  // the ID of the server that runs the queries; 0: there is none
  size_t covered = 0;   // the bytes that had arrived when these queries began
};

// Of a server that runs InternalQuery::confirmation.
struct ConfirmationQuery {
  bool commits = false;  // the second query
  bool failed = false;
  std::vector<std::string> values;  // one for each row
};

}  // namespace pgdba::pool
