#include "ops/diagnosis/external_writes.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>

#include "base/text.h"
#include "doctor/tables.h"

namespace pgdba::ops {

namespace {

// An interrupted DROP DATABASE leaves a connection limit of -2.
constexpr const char* kConnectableDatabases =
    "SELECT datname FROM pg_catalog.pg_database WHERE datallowconn AND datconnlimit <> -2";

// The catalogs do not show whether a wrapper can write, so only file_fdw is exempt. The owner of a database controls
// its search_path.
constexpr const char* kExternalWriters =
    "SET search_path = pg_catalog; SELECT string_agg(name, ', ' ORDER BY name) AS names FROM ("
    "SELECT extname::text FROM pg_extension WHERE extname = 'dblink' UNION "
    "SELECT fdwname::text FROM pg_foreign_data_wrapper JOIN pg_proc p ON p.oid = fdwhandler "
    "WHERE proname <> 'file_fdw_handler') AS writers (name)";

struct WriterScan {
  std::map<std::string, std::string> writers;  // by database
  std::string problem;
};

WriterScan scan_databases(net::Loop& loop, deploy::ConnectionInfo primary, Duration timeout) {
  const BootTime deadline = loop.after(timeout);
  const auto query = [&](const char* sql) {
    return ask_postgres(loop, {primary}, {{sql}}, std::max<Duration>(deadline - loop.now(), 1ms)).at(0);
  };
  const Told listed = query(kConnectableDatabases);
  WriterScan scan{{}, listed.problem};
  const net::Rows databases = listed.answers.at(0).value_or(net::Rows());
  for (size_t row = 0; row < databases.size(); ++row) {
    if (loop.now() >= deadline) {
      scan.problem = fmt::format("timed out after {} of {} databases; raise --timeout", row, databases.size());
      break;
    }
    primary.target.dbname = databases.text(row, "datname").value_or("");
    const Told result = query(kExternalWriters);
    const auto& rows = result.answers.at(0);
    if (!rows)
      scan.problem = result.problem;
    else if (const auto names = rows->text(0, "names"))
      scan.writers.emplace(primary.target.dbname, *names);
  }
  return scan;
}

struct PoolerRecovery {
  struct Entry {
    bool enabled = false;
    std::string database;  // on the server
  };
  std::map<std::string, Entry> entries;
  std::string problem;

  [[nodiscard]] bool enabled() const {
    return std::ranges::any_of(entries, [](const auto& entry) { return entry.second.enabled; });
  }

  [[nodiscard]] bool covers(const std::string& database) const {
    return std::ranges::any_of(entries, [&](const auto& named) {
      const auto& [name, entry] = named;
      if (!entry.enabled) return false;
      if (!name.starts_with('*')) return entry.database == database;
      const auto exact = entries.find(database + name.substr(1));
      return exact == entries.end() || exact->second.enabled;
    });
  }
};

Task<PoolerRecovery> query_console(net::Loop& loop, net::PgTarget target, BootTime deadline) {
  PoolerRecovery out;
  net::PgConnection console(loop);
  target.dbname = "pgbouncer";
  target.application_name = "pgdba_doctor";
  const auto connected = co_await console.connect(std::move(target), deadline);
  if (!connected) {
    out.problem = connected.error().text;
    co_return out;
  }
  const std::string show_recovery = "SHOW RECOVERY", show_databases = "SHOW DATABASES";
  const auto modes = co_await console.query(show_recovery, {}, deadline);
  if (!modes && console.is_open()) co_return out;  // a version without transaction recovery rejects the command
  const auto databases = co_await console.query(show_databases, {}, deadline);
  if (!modes || !databases) {
    out.problem = (modes ? databases : modes).error().text;
    co_return out;
  }
  for (size_t row = 0; row < modes->size(); ++row)
    out.entries[std::string(modes->text(row, "database").value_or(""))].enabled = modes->text(row, "mode") != "off";
  for (size_t row = 0; row < databases->size(); ++row) {
    const auto entry = out.entries.find(std::string(databases->text(row, "name").value_or("")));
    if (entry != out.entries.end()) entry->second.database = databases->text(row, "database").value_or("");
  }
  co_return out;
}

Task<Result<std::vector<PoolerRecovery>>> query_consoles(net::Loop& loop, std::vector<net::PgTarget> poolers,
                                                         BootTime deadline) {
  std::vector<Task<PoolerRecovery>> tasks;
  tasks.reserve(poolers.size());
  for (const net::PgTarget& pooler : poolers) tasks.push_back(query_console(loop, pooler, deadline));
  co_return co_await net::all(loop, std::move(tasks));
}

}  // namespace

void external_write_facts(net::Loop& loop, const Deployment& deployment, const Commands& commands, Duration timeout,
                          Examination& seen) {
  const auto connections = deployment.connections();
  const auto primary =
      std::ranges::find(seen.connections, seen.full.sight.leader.value_or(""), &deploy::ConnectionInfo::member);
  if (!connections || connections->poolers.empty() || primary == seen.connections.end()) return;
  // A primary that could not be queried has been reported already.
  if (std::ranges::any_of(seen.unknown, [&](const auto& gap) { return gap.member == primary->member; })) return;
  const WriterScan scan = scan_databases(loop, *primary, timeout);
  if (scan.writers.empty() && scan.problem.empty()) return;

  const auto unchecked = [&](const char* subject, const std::string& problem) {
    if (!problem.empty()) seen.unknown.push_back({"", fmt::format("{}: {}", subject, problem)});
  };
  const BootTime deadline = loop.after(timeout);
  const auto poolers = net::run_blocking(loop, query_consoles(loop, connections->poolers, deadline), deadline + 300ms);
  if (!poolers) return unchecked("transaction_recovery of the poolers", poolers.error().text);
  for (const PoolerRecovery& pooler : *poolers) unchecked("transaction_recovery of a pooler", pooler.problem);
  if (std::ranges::any_of(*poolers, &PoolerRecovery::enabled)) unchecked("foreign-data wrappers", scan.problem);

  std::vector<std::string> affected;
  for (const auto& found : scan.writers) {
    if (std::ranges::any_of(*poolers, [&](const PoolerRecovery& pooler) { return pooler.covers(found.first); }))
      affected.push_back(fmt::format("{} ({})", found.first, found.second));
  }
  seen.facts[doctor::kExternalWrites].push_back(
      commands.row("").set("databases", join(affected, ", ")).set("remedy", deployment.hints("").disable_recovery));
}

}  // namespace pgdba::ops
