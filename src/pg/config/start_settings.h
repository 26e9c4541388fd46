// Settings that a postmaster gets on its command line, and the least that each must be for its data directory to start.
//
// The settings that all members share are passed on the command line, as in Patroni, so that no file can override them,
// not even ALTER SYSTEM's. The configured values also stay in postgresql.conf, so wherever a higher value had to be
// used, PostgreSQL itself shows a pending restart.
//
// A higher value is used if the configured one would prevent the start:
// - Standby: five settings must not be lower than the primary's, which are in pg_control (and which its WAL may raise).
// - Primary: max_prepared_transactions must cover the transactions to restore.
// - Both: max_replication_slots must cover the slots on disk, and wal_level is logical while one of them is logical.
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

// Facts from the data directory, in addition to pg_control.
struct StartFacts {
  size_t slots = 0;    // before version 18, replication origins need as many
  size_t origins = 0;  // from version 18 on; 0 if a configuration file sets their limit
  bool logical_slot = false;
  bool prepared_transactions = false;  // some are on disk, or the WAL since the last checkpoint may hold some
  int major = 0;                       // 0: unknown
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
