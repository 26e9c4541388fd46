// `pgdba import`: moves one database into the cluster, where it becomes an application.
//
// Invariant: the source and the new database never both accept writes by default. The new database is opened only
// after the decision has been committed in the cluster, and the source is reopened only if it certainly has not.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "ops/types.h"

namespace pgdba::ops {

struct ImportOptions {
  deploy::TargetOptions target;
  std::string app;     // may be empty once a single import exists
  std::string source;  // a URL, or the path of a dump
  std::string password_file, role_passwords_file;
  std::string keyless;  // full or copy; empty: refuse tables without a key
  bool offline = false, force = false;
  int jobs = 4;
  double timeout_s = 300;  // without progress
  double max_pause_s = 30, observe_s = 60;
};

struct ImportStatus {
  std::string app, source, phase;
  std::optional<int64_t> tables, copied_tables, bytes, copied_bytes;
  std::optional<int64_t> lag_bytes, retained_wal_bytes, pause_ms;
  bool source_read_only = false;
  std::vector<std::string> problems;
  std::string next;
};

Outcome<ImportStatus> import_start(Context& context, const ImportOptions& options);
Outcome<ImportStatus> import_file(Context& context, const ImportOptions& options);
Outcome<ImportStatus> import_status(Context& context, const ImportOptions& options);
Outcome<ImportStatus> import_cutover(Context& context, const ImportOptions& options);
Done import_abort(Context& context, const ImportOptions& options);

}  // namespace pgdba::ops
