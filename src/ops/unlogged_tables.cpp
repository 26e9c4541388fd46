#include "ops/unlogged_tables.h"

#include <fmt/format.h>

#include <algorithm>
#include <ranges>

#include "ops/diagnosis/ask_postgres.h"

namespace pgdba::ops {

namespace {

constexpr Duration kUnloggedLookup = 3s;
constexpr Duration kUnloggedRowsLookup = 30s;

// Runs queries that return a column `name` in the databases of the leader, within one deadline.
class LeaderDatabases {
 public:
  LeaderDatabases(ClusterAction& action, Duration timeout)
      : loop_(action.context.loop),
        leader_(
            inspection_connection(*action.deployment, action.before,
                                  static_cast<size_t>(action.before.leader_sight() - action.before.members.data()))),
        deadline_(loop_.after(timeout)) {}

  void use(const std::string& database) { leader_.target.dbname = database; }

  Result<std::vector<std::string>> names(std::vector<std::string> queries) {
    if (loop_.now() >= deadline_) return fail(Errc::timeout, "there are too many databases");
    // A policy must raise an error instead of hiding rows.
    queries.insert(queries.begin(), fmt::format("SET row_security = off; {}", kUntrackedSession));
    const Told result = query_each(loop_, {leader_}, queries, std::max<Duration>(deadline_ - loop_.now(), 1s)).at(0);
    std::vector<std::string> out;
    for (const std::optional<net::Rows>& rows : result.answers | std::views::drop(1)) {
      if (!rows) return fail(Errc::unavailable, result.problem);
      for (size_t row = 0; row < rows->size(); ++row) out.push_back(text_at(*rows, row, "name"));
    }
    return out;
  }

 private:
  net::Loop& loop_;
  deploy::ConnectionInfo leader_;
  BootTime deadline_;
};

// Stops at the first database that brings the result to `enough` tables.
Result<std::vector<std::string>> find_unlogged_tables(LeaderDatabases leader, bool only_with_rows, size_t enough) {
  auto databases = leader.names({std::string(wire::kDatabasesQuery)});
  if (!databases) return databases;
  std::vector<std::string> tables;
  for (const std::string& database : *databases) {
    leader.use(database);
    auto found = leader.names({std::string(wire::kUnloggedTablesQuery)});
    if (found && !found->empty() && only_with_rows) {
      std::vector<std::string> probes;
      for (const std::string& table : *found)
        probes.push_back(fmt::format("SELECT {}::text AS name FROM ONLY {} LIMIT 1", net::quote_literal(table), table));
      found = leader.names(std::move(probes));
    }
    if (!found) return tables.empty() ? found : tables;
    for (const std::string& table : *found) tables.push_back(fmt::format("{}.{}", database, table));
    if (tables.size() >= enough) break;
  }
  return tables;
}

}  // namespace

std::string unlogged_rows_at_risk(ClusterAction& action) {
  if (action.before.standby_cluster() || action.before.leader_sight() == nullptr) return {};
  const auto tables = find_unlogged_tables(LeaderDatabases(action, kUnloggedRowsLookup), true, 1);
  if (!tables) return "could not check whether it would empty unlogged tables: " + tables.error().text;
  return tables->empty() ? "" : "it would empty the unlogged table " + tables->front();
}

Result<std::vector<std::string>> unlogged_tables(ClusterAction& action) {
  return find_unlogged_tables(LeaderDatabases(action, kUnloggedLookup), false, wire::kUnloggedTablesShown + 1);
}

}  // namespace pgdba::ops
