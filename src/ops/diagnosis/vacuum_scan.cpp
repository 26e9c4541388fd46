#include "ops/diagnosis/vacuum_scan.h"

#include <fmt/format.h>

#include <algorithm>

namespace pgdba::ops {

namespace {

// The most modified come first, in case the scan times out. A connection to a template would delay CREATE DATABASE.
constexpr const char* kDatabasesToScan = R"(SET search_path = pg_catalog;
SELECT d.datname FROM pg_database d JOIN pg_stat_database s ON s.datid = d.oid
WHERE datallowconn AND NOT datistemplate AND datconnlimit <> -2 ORDER BY tup_updated + tup_deleted DESC)";

constexpr const char* kVacuumCandidates = R"(SET search_path = pg_catalog;
SELECT format('%I.%I', s.schemaname, s.relname) AS name, n_live_tup, n_dead_tup, age(relfrozenxid) AS xid_age,
  trunc(100.0 * n_dead_tup / greatest(n_live_tup + n_dead_tup, 1), 1) AS percent,
  current_setting('autovacuum')::bool AND coalesce((SELECT option_value::bool FROM pg_options_to_table(reloptions)
    WHERE option_name = 'autovacuum_enabled'), true) AS autovacuum,
  c.oid IN (SELECT relid FROM pg_stat_progress_vacuum WHERE datname = current_database()) AS running,
  extract(epoch FROM now() - greatest(last_vacuum, last_autovacuum)) AS since
FROM pg_stat_all_tables s JOIN pg_class c ON c.oid = s.relid
WHERE relkind IN ('r', 'm', 't') AND relpersistence <> 't'
  AND (n_dead_tup > 1000 + 0.2 * n_live_tup OR age(relfrozenxid) > current_setting('autovacuum_freeze_max_age')::int)
ORDER BY n_dead_tup DESC LIMIT 1000)";

}  // namespace

VacuumScan scan_for_vacuum(net::Loop& loop, const deploy::ConnectionInfo& primary, Duration timeout) {
  const BootTime deadline = loop.after(timeout);
  deploy::ConnectionInfo connection = primary;
  VacuumScan scan;
  const auto query = [&](const char* sql) {
    const Told result = query_each(loop, {connection}, {kUntrackedSession, sql}, timeout).at(0);
    if (!result.problem.empty()) scan.problem = result.problem;
    return result.answers.at(1).value_or(net::Rows());
  };
  const net::Rows databases = query(kDatabasesToScan);
  for (size_t i = 0; i < databases.size(); ++i) {
    if (loop.now() >= deadline) {
      scan.problem = fmt::format("timed out after {} of {} databases; raise --timeout", i, databases.size());
      break;
    }
    connection.target.dbname = text_at(databases, i, "datname");
    const net::Rows rows = query(kVacuumCandidates);
    for (size_t row = 0; row < rows.size(); ++row) {
      scan.tables.push_back({.database = connection.target.dbname,
                             .table = text_at(rows, row, "name"),
                             .live_rows = rows.integer(row, "n_live_tup").value_or(0),
                             .dead_rows = rows.integer(row, "n_dead_tup").value_or(0),
                             .xid_age = rows.integer(row, "xid_age").value_or(0),
                             .dead_percent = rows.number(row, "percent").value_or(0),
                             .autovacuum = rows.boolean(row, "autovacuum").value_or(true),
                             .vacuum_running = rows.boolean(row, "running").value_or(false),
                             .seconds_since_vacuum = rows.number(row, "since")});
    }
  }
  std::ranges::stable_sort(scan.tables, std::greater<>(), &VacuumCandidate::dead_rows);
  return scan;
}

}  // namespace pgdba::ops
