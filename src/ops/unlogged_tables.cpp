#include "ops/unlogged_tables.h"

#include <fmt/format.h>

#include "base/text.h"
#include "ops/diagnosis/ask_postgres.h"

namespace pgdba::ops {

namespace {

constexpr size_t kUnloggedTablesShown = 5;
constexpr Duration kUnloggedLookup = 3s;
constexpr const char* kDatabasesQuery =
    "SELECT datname AS name FROM pg_database WHERE datallowconn AND datconnlimit <> -2 ORDER BY 1";
constexpr const char* kUnloggedQuery =
    "SELECT oid::regclass AS name FROM pg_class WHERE relpersistence = 'u' AND relkind = 'r' ORDER BY oid LIMIT 6";

Result<std::vector<std::string>> find_unlogged_tables(ClusterAction& action, deploy::ConnectionInfo leader) {
  net::Loop& loop = action.context.loop;
  const BootTime deadline = loop.after(kUnloggedLookup);
  const auto names = [&](const char* sql) -> Result<std::vector<std::string>> {
    if (loop.now() >= deadline) return fail(Errc::timeout, "there are too many databases");
    const Told result = query_each(loop, {leader}, {kUntrackedSession, sql}, kUnloggedLookup).at(0);
    const std::optional<net::Rows>& rows = result.answers.at(1);
    if (!rows) return fail(Errc::unavailable, result.problem);
    std::vector<std::string> out;
    for (size_t row = 0; row < rows->size(); ++row) out.push_back(text_at(*rows, row, "name"));
    return out;
  };
  auto databases = names(kDatabasesQuery);
  if (!databases) return databases;
  std::vector<std::string> tables;
  for (const std::string& database : *databases) {
    leader.target.dbname = database;
    auto found = names(kUnloggedQuery);
    if (!found) return tables.empty() ? found : tables;
    for (const std::string& table : *found) tables.push_back(fmt::format("{}.{}", database, table));
    if (tables.size() > kUnloggedTablesShown) break;
  }
  return tables;
}

}  // namespace

void warn_of_unlogged_tables(ClusterAction& action) {
  const Sight& status = action.before;
  if (!status.leader_answers || status.standby_cluster()) return;
  const auto index = static_cast<size_t>(status.leader_sight() - status.members.data());
  auto tables = find_unlogged_tables(action, inspection_connection(*action.deployment, status, index));
  if (!tables) return action.progress().say("unlogged tables will be emptied; could not check whether there are any");
  if (tables->empty()) return;
  const bool more = tables->size() > kUnloggedTablesShown;
  if (more) tables->resize(kUnloggedTablesShown);
  action.progress().warn(fmt::format("a change of the primary empties the unlogged tables: {}{}", join(*tables, ", "),
                                     more ? ", and others" : ""));
}

}  // namespace pgdba::ops
