// Values that change slowly and require blocking calls: disk usage and the time of the last backup.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/time.h"
#include "pg/layout.h"

namespace pgdba::agent {

struct Surroundings {
  struct Disk {
    std::string place;  // data, wal, or the number of a tablespace
    uint64_t free = 0, size = 0;
  };
  std::vector<Disk> disks;  // each once; the data's first
  // The modification time of `last_backup` beside the data directory, for backups taken with other tools.
  std::optional<WallTime> backup;
};

Surroundings look_around(const pg::Layout& layout);
std::vector<std::string> full_disk_problems(const Surroundings& surroundings);
bool mentions_full_disk(const std::vector<std::string>& problems);

}  // namespace pgdba::agent
