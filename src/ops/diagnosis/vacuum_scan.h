// Finds the tables that need VACUUM in all databases of the primary, from statistics alone and without table locks.
#pragma once

#include "ops/diagnosis/ask_postgres.h"

namespace pgdba::ops {

struct VacuumCandidate {
  std::string database, table;  // `table` is qualified and quoted
  int64_t live_rows = 0, dead_rows = 0, xid_age = 0;
  double dead_percent = 0;
  bool autovacuum = true, vacuum_running = false;
  std::optional<double> seconds_since_vacuum;
};

struct VacuumScan {
  std::vector<VacuumCandidate> tables;  // most dead rows first
  std::string problem;                  // why the list may be incomplete
};

VacuumScan scan_for_vacuum(net::Loop& loop, const deploy::ConnectionInfo& primary, Duration timeout);

}  // namespace pgdba::ops
