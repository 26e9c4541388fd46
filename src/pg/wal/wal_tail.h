// Examines what lies beyond the end of a standby's valid WAL (R7).
//
// If the last complete segment ends within a record, PostgreSQL requests the next segment to complete it, even from a
// timeline that begins where that record began. It then acknowledges WAL that it cannot replay.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/error.h"
#include "model/local.h"
#include "pg/layout.h"
#include "pg/wal/history.h"

namespace pgdba::pg {

struct WalTail {
  bool incomplete_record = false;       // it continues in another segment, and no file of a later timeline hides it
  std::vector<std::string> beyond_gap;  // the files of a timeline that was received without its beginning, in order
};

// `end` is the end of the last valid or replayed record. If valid WAL follows it, a segment switch there looks like a
// gap. Blocking; reads only page headers.
Result<WalTail> read_wal_tail(const Layout& layout, uint64_t segment_size, const std::vector<History>& histories,
                              model::Position end);

}  // namespace pgdba::pg
