// The output of `pgbackrest info --output=json`. Its keys are stable; unknown keys are ignored.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"
#include "base/time.h"

namespace pgdba::backup {

struct Backup {
  std::string label;                // "20261224-155903F"
  std::string type;                 // full, diff, incr
  WallTime start{}, stop{};         // whole seconds
  std::string wal_start, wal_stop;  // the first and last WAL file that the backup requires
  uint64_t lsn_stop = 0;
  uint64_t size = 0;       // of the database
  uint64_t stored = 0;     // bytes added to the repository
  bool damaged = false;    // the backup found pages with an invalid checksum
  bool abandoned = false;  // taken on a part of a timeline that a failover discarded; set by ask_catalog()
};

struct Stanza {
  std::string name;
  std::string postgres;         // "15"
  std::string archive_id;       // "15-1": the directory of its WAL
  std::vector<Backup> backups;  // the oldest first
  std::string problem;          // why it cannot be used; empty: it can
};

Result<std::vector<Stanza>> parse_info(std::string_view json);

// The newest backup from which the current timeline can be reached, or null.
const Backup* newest_usable(const std::vector<Backup>& backups);

// How many of the newest full backups must stay so that `keep` undamaged ones are among them. nullopt: nothing may
// expire, because the newest backup is damaged.
std::optional<int64_t> full_backups_to_retain(const std::vector<Backup>& backups, int64_t keep);

}  // namespace pgdba::backup
