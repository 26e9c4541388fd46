// From when to when a cluster can be restored: a backup and every WAL file after it, across the timelines that
// failovers began.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "backup/info.h"

namespace pgdba::backup {

// The archive of one cluster, from `pgbackrest repo-ls --recurse --output=json`.
struct Archive {
  std::map<std::string, WallTime> segments;  // by name, and when each was archived
  uint64_t bytes = 0;                        // as they are stored
  uint32_t timeline = 1;                     // the newest
};
Result<Archive> parse_archive(std::string_view json);

// A line of PostgreSQL's 00000003.history: where a timeline was left.
struct Fork {
  uint32_t timeline = 0;
  uint64_t end = 0;
};
std::vector<Fork> parse_forks(std::string_view text);

struct Span {
  WallTime from{}, to{};
  std::vector<std::string> backups;  // their labels; none if the WAL that the backup itself needs is missing
  std::string missing;  // the WAL file at which it ends though there are later ones; empty: the end of the archive
};
// `forks`: of the newest timeline. The oldest first; what follows one with `missing` begins behind a gap.
std::vector<Span> spans(const std::vector<Backup>& backups, const Archive& archive, const std::vector<Fork>& forks);
// Sets Backup::abandoned. Such a backup is in no span.
void mark_abandoned(std::vector<Backup>& backups, const Archive& archive, const std::vector<Fork>& forks);

// A copy that was restored by hand with archiving on adds a higher timeline to the archive. This removes timelines
// above `primary_timeline` or, if that is unknown (0), those that ended before a backup on a lower timeline started.
void drop_foreign_timelines(Archive& archive, const std::vector<Backup>& backups, uint32_t primary_timeline);

// Recovery cannot enter a timeline without its history file. This is the part of the archive before such a timeline.
struct HistoryGap {
  Archive archive;
  std::vector<Fork> forks;
  std::vector<Span> spans;  // not empty; the last one has `missing`
};
// The oldest first. `read_forks` returns the history of a timeline, or nothing if the archive lacks it.
std::vector<HistoryGap> find_history_gaps(const std::vector<Backup>& backups, const Archive& archive,
                                          const std::vector<Fork>& forks,
                                          const std::function<std::vector<Fork>(uint32_t)>& read_forks);

// The archived segments that recovery from a backup can replay: from the backup's last segment to the first gap.
struct WalRoute {
  struct File {
    std::string name;
    WallTime archived;
  };
  uint64_t segment_size = 0;
  uint64_t first = 0;  // the segment number of files[0]
  std::vector<File> files;
  std::vector<Fork> forks;
  uint32_t timeline = 1;  // the newest

  [[nodiscard]] uint32_t timeline_of(uint64_t position) const;  // of the record that starts there
};
WalRoute route_from(const Backup& backup, const Archive& archive, const std::vector<Fork>& forks,
                    const std::vector<Backup>& backups);

}  // namespace pgdba::backup
