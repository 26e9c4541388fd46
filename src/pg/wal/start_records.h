// Finds the starts of primaries in the WAL of a running primary, with their transaction ID boundaries (T1, T3).
//
// Invariant: the result has every start from the given position up to that of the running server, or it is an error.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "base/error.h"
#include "base/lsn.h"
#include "model/local.h"
#include "pg/layout.h"

namespace pgdba::pg {

// Read from a standby that is being promoted, because the WAL record of a promotion has no transaction ID.
struct ReplayProgress {
  uint32_t new_timeline = 0;
  Lsn replayed;
  uint64_t next_xid = 0;  // read after `replayed`, and before recovery ended
};

// Blocking. Reads at most 1 GB.
Result<std::vector<model::StartRecord>> find_start_records(const Layout& layout, uint64_t segment_size,
                                                           const model::StartSearch& search,
                                                           const std::optional<ReplayProgress>& promotion);

}  // namespace pgdba::pg
