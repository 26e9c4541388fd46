// Settings that a postmaster gets on its command line, and the least that each must be for its data directory to start.
//
// On the command line stand the settings on which all members agree (Patroni does the same): nothing that is read
// later, ALTER SYSTEM's file included, changes them. What is configured stays in postgresql.conf as well, so wherever a
// greater value had to be taken, PostgreSQL itself shows the setting as waiting for a restart.
//
// A greater value is taken where the configured one would keep the server down:
//   a standby            five settings may not be smaller than its primary's, which pg_control has (and its WAL may
//   raise) a primary            no fewer prepared transactions than there may be to restore both                 no
//   fewer replication slots than lie on the disk; wal_level = logical while one of them is logical
#pragma once

#include <cstddef>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "pg/datadir/control.h"
#include "pg/layout.h"

namespace pgdba::pg {

// The five, by the names of PostgreSQL's settings.
bool is_bounded_by_primary(std::string_view name);
bool goes_to_command_line(std::string_view name);

// What lies in the data directory, beside pg_control.
struct StartFacts {
  size_t slots = 0;    // before version 18, replication origins need as many
  size_t origins = 0;  // from version 18 on; 0 if a configuration file sets their limit
  bool logical_slot = false;
  bool prepared_transactions = false;  // some are on disk, or the WAL since the last checkpoint may hold some
};
// Blocking (reads some small files). What cannot be read does not count.
StartFacts read_start_facts(const Layout& layout, const ControlData& control);

struct StartSettings {
  std::map<std::string, std::string> values;                 // by name, as they go to the command line
  std::vector<std::string> raised;                           // a sentence for each that is greater than configured
  [[nodiscard]] std::vector<std::string> arguments() const;  // "-c", "max_connections=100", …
};
// `parameters`: as configured; PostgreSQL's default counts for one of the five that is not in it.
StartSettings start_settings(const std::map<std::string, std::string>& parameters, const ControlData& control,
                             const StartFacts& facts, bool as_primary);

}  // namespace pgdba::pg
