// What can only be asked blocking and changes slowly: how full the disks are, and when the last backup was made.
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
  // When somebody has last touched `last_backup` beside the data directory, for backups that pgdba does not make.
  std::optional<WallTime> backup;
};

Surroundings look_around(const pg::Layout& layout);
std::vector<std::string> full_disk_problems(const Surroundings& surroundings);

}  // namespace pgdba::agent
