#include "ops/import/write_access.h"

#include <fmt/format.h>

#include "base/text.h"

namespace pgdba::ops::imports {

namespace {

constexpr std::string_view kThisDatabase = "(SELECT oid FROM pg_database WHERE datname = current_database())";

// Waits until `query` no longer returns any of the process IDs that it returns first.
Result<void> await_departure(Database& database, const std::string& query, bool terminate) {
  auto pids = database.column(
      fmt::format("SELECT pid{} FROM ({} OFFSET 0) AS s", terminate ? ", pg_terminate_backend(pid)" : "", query));
  for (const Wait wait(database.limit(30s), 2ms, 100ms); pids && !pids->empty();) {
    if (!wait.more()) return fail(Errc::timeout, "these sessions did not exit: " + summarize(*pids));
    pids = database.column(fmt::format("SELECT pid FROM ({}) AS s WHERE pid IN ({})", query, join(*pids, ",")));
  }
  return pids.transform([](const auto&) {});
}

}  // namespace

// Autovacuum workers have no role.
std::string application_sessions_query() {
  return fmt::format(
      "SELECT pid, usename AS rolname FROM pg_stat_activity WHERE datid = {} AND usename !~ '{}' "
      "AND pid NOT IN (SELECT pid FROM pg_stat_replication)",
      kThisDatabase, kProviderRoles);
}

std::string set_read_only_sql(const std::string& database, const std::string& value) {
  return fmt::format("ALTER DATABASE {} SET default_transaction_read_only = {};", net::quote_identifier(database),
                     value.empty() ? "DEFAULT" : net::quote_literal(value));
}

Result<void> terminate_sessions(Database& database) {
  // A starting session may have read the old setting, and is not yet in pg_stat_activity. It holds this lock until it
  // is.
  const std::string starting = fmt::format(
      "SELECT pid FROM pg_locks WHERE locktype = 'object' AND classid = 'pg_database'::regclass AND objid = {} "
      "AND mode = 'RowExclusiveLock'",
      kThisDatabase);
  return await_departure(database, starting, false).and_then([&] {
    return await_departure(
        database, fmt::format("{} AND pid NOT IN ({})", application_sessions_query(), database.backend_pids()), true);
  });
}

Result<void> pause_source(ImportRun& run) {
  const auto before = run.source.value(
      fmt::format("SELECT split_part(setting, '=', 2) FROM pg_db_role_setting, unnest(setconfig) AS setting "
                  "WHERE setdatabase = {} AND setrole = 0 AND setting ~ '^default_transaction_read_only='",
                  kThisDatabase));
  if (!before) return std::unexpected(before.error());
  run.record.source_read_only = *before;
  run.record.source_paused = true;
  const auto prepared =
      run.save()
          .and_then([&] { return run.source.execute(set_read_only_sql(run.source_address.dbname, "on")); })
          .and_then([&] { return terminate_sessions(run.source); })
          .and_then([&] {
            return run.source.column("SELECT gid FROM pg_prepared_xacts WHERE database = current_database()");
          });
  if (!prepared) return std::unexpected(prepared.error());
  if (!prepared->empty()) return fail(Errc::conflict, "the source has prepared transactions: " + summarize(*prepared));
  return {};
}

Result<void> resume_source(ImportRun& run) {
  if (!run.record.source_paused) return {};
  if (auto done = run.source.execute(set_read_only_sql(run.source_address.dbname, run.record.source_read_only)); !done)
    return done;
  run.record.source_paused = false;
  run.progress.phase("the source accepts writes again");
  // One session that cannot be terminated must not keep the others read-only.
  const auto pids = run.source.column(fmt::format("SELECT pid FROM ({}) AS s WHERE pid NOT IN ({})",
                                                  application_sessions_query(), run.source.backend_pids()));
  if (terminate_sessions(run.source)) return {};
  for (const std::string& pid : pids.value_or(std::vector<std::string>())) {
    if (auto done = run.source.execute(fmt::format("SELECT pg_terminate_backend({})", pid)); !done)
      run.progress.warn(fmt::format("session {} may remain read-only: {}", pid, done.error().text));
  }
  return {};
}

}  // namespace pgdba::ops::imports
