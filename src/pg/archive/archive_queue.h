// PostgreSQL's queue of WAL to archive (pg_wal/archive_status), and ALTER SYSTEM settings that would divert it.
// Everything here blocks.
//
// Invariant: only WAL segments, complete or partial, are ever discarded. A timeline history file stays queued until it
// is archived, because no recovery can reach a timeline without it.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/error.h"
#include "base/time.h"
#include "pg/layout.h"

namespace pgdba::pg {

// Returns no row unless the last attempt of archive_command failed.
inline constexpr const char* kFailingSegmentQuery =
    "SELECT last_failed_wal FROM pg_stat_archiver WHERE last_failed_time > coalesce(last_archived_time, '-infinity')";

struct ArchiveQueue {
  std::string oldest;                  // the first queued file by name; empty if there is none
  std::vector<std::string> discarded;  // the oldest first
  bool over_limit = false;             // before any segment was discarded
};
// With `enforce`, marks the oldest segments as archived until the rest fit into `limit_bytes`. This does not depend on
// archive_command, so it also works while the command hangs or keeps failing for a history file.
ArchiveQueue limit_archive_queue(const Layout& layout, uint64_t limit_bytes, bool enforce);

// Marks a .partial file as archived. If another member was promoted in the same segment, the archive has a different
// file of that name, and the failure would block all later WAL. No restore reads such a file.
bool skip_partial_file(const Layout& layout, const std::string& name);

// The newest segment of this timeline that PostgreSQL considers archived; empty if there is none.
std::string newest_archived_segment(const Layout& layout, uint32_t timeline);
// Queues the segments of this timeline again that were marked as archived at or after `since`, and returns their names.
std::vector<std::string> requeue_segments(const Layout& layout, uint32_t timeline, WallTime since);

// The settings in postgresql.auto.conf that would keep WAL from reaching pgdba's repository.
std::vector<std::string> archive_overrides(const Layout& layout);
// Removes them from that file, and logs each one.
Result<void> remove_archive_overrides(const Layout& layout);

}  // namespace pgdba::pg
