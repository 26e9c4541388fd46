// Values that change slowly and require blocking calls: disk usage and the time of the last backup.
#pragma once

#include <optional>
#include <vector>

#include "base/time.h"
#include "model/condition.h"
#include "pg/layout.h"
#include "wire/rest_status.h"

namespace pgdba::agent {

struct Surroundings {
  std::vector<wire::Disk> disks;  // each once; the data's first
  // The modification time of `last_backup` beside the data directory, for backups taken with other tools.
  std::optional<WallTime> backup;
};

Surroundings look_around(const pg::Layout& layout);
model::Conditions full_disk_problems(const Surroundings& surroundings);

}  // namespace pgdba::agent
