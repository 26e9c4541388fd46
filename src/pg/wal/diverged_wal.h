// Describes and saves the WAL that a rewind will discard. Blocking; the server must not be writing WAL.
#pragma once

#include "base/time.h"
#include "model/site.h"
#include "pg/layout.h"

namespace pgdba::pg {

struct DivergedWal {
  std::vector<std::string> files;  // in pg_wal
  uint64_t missing_segments = 0;   // already removed
  uint64_t commits = 0;
  std::optional<WallTime> first_commit, last_commit;
  std::string directory;  // for the copy
};

// The part of `path` after `fork`.
Result<DivergedWal> inspect_diverged_wal(const Layout& layout, const model::WalPath& path, Lsn fork,
                                         uint64_t segment_size);
// The directory appears only when it is complete and durable. An existing one is kept.
Result<void> save_diverged_wal(const Layout& layout, const DivergedWal& wal);

}  // namespace pgdba::pg
