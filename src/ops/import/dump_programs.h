// Runs pg_dump and pg_restore on this machine.
#pragma once

#include <string>
#include <vector>

#include "ops/import/import_run.h"

namespace pgdba::ops::imports {

// The private directory for the dump of an import. Its name is derived from the record, so that the next command can
// remove what a killed one left.
std::string work_directory(const Record& record);

class DumpPrograms {
 public:
  // pg_dump cannot read a newer server, and the output of pg_restore may not load into an older one. So this selects
  // the newest version from `oldest_major` to the cluster's.
  static Outcome<DumpPrograms> find(ImportRun& run, int oldest_major);

  [[nodiscard]] int major() const { return major_; }
  // Root normally runs the programs as the cluster's user, who may be unable to read the caller's dump.
  Outcome<void> ensure_readable(const std::string& path);

  Result<void> dump(const std::string& directory, bool with_data) const;
  Result<void> restore(const std::string& archive, std::vector<std::string> arguments) const;
  Result<std::string> database_definition(const std::string& archive) const;  // CREATE DATABASE and its settings

 private:
  DumpPrograms(ImportRun& run, std::string directory, int major)
      : run_(&run), directory_(std::move(directory)), major_(major) {}
  Result<std::string> execute(const std::string& program, std::vector<std::string> arguments,
                              const net::PgTarget* server, const std::string& options) const;

  ImportRun* run_;
  std::string directory_;
  int major_;
  bool as_caller_ = false;
};

}  // namespace pgdba::ops::imports
