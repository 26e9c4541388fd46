// Where the valid WAL on disk ends: the end of the last record that recovery would accept, and its timeline (W4, H1).
//
// Begins at the redo point of the latest checkpoint.
#pragma once

#include <atomic>
#include <cstdint>
#include <vector>

#include "base/error.h"
#include "base/lsn.h"
#include "pg/datadir/control.h"
#include "pg/wal/history.h"
#include "pg/wal/wal_tail.h"

namespace pgdba::pg {

struct WalEnd {
  uint32_t timeline = 0;
  Lsn lsn;               // as pg_current_wal_insert_lsn() of a server that ended there, before the next page's header
  uint64_t records = 0;  // seen from the redo point on
  WalTail tail{};
};

// Follows the history of the minimum recovery point, whatever WAL of abandoned timelines remains. Beyond it, follows a
// child timeline when our own WAL reaches exactly to where the child begins, and stays on a timeline that goes further
// than that (R3). cancelled: `stop` became true. invalid: not even the checkpoint is readable.
// Blocking: through net::Loop::offload.
Result<WalEnd> find_wal_end(const Layout& layout, const ControlData& control, const std::vector<History>& histories,
                            const std::atomic<bool>& stop);

}  // namespace pgdba::pg
