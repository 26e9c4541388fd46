#include "ops/diagnosis/collation_facts.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "doctor/checks.h"
#include "doctor/tables.h"

namespace pgdba::ops {

namespace {

constexpr const char* kDatabaseList =
    "SELECT datname, datallowconn, current_setting('server_version_num')::int / 10000 AS major FROM pg_database "
    "WHERE datconnlimit <> -2 ORDER BY datname";

// REFRESH fails if the library no longer reports a version, as after a change from glibc to musl.
constexpr const char* kDefaultCollations = R"(
SELECT datname, 'its default collation' AS what, datcollversion AS recorded, actual,
  CASE WHEN actual IS NULL THEN format('update pg_catalog.pg_database set datcollversion = null where oid = %s', oid)
    ELSE format('alter database %I refresh collation version', datname) END AS refresh
FROM pg_database, pg_database_collation_actual_version(oid) AS actual
WHERE datconnlimit <> -2 AND datcollversion IS NOT NULL AND datcollversion IS DISTINCT FROM actual)";

// initdb imports hundreds of collations, whose versions matter only once they are used. pg_depend has no rows for
// built-in collations.
constexpr const char* kUsedCollations = R"(
WITH used AS MATERIALIZED (SELECT oid, collversion FROM pg_collation WHERE collversion IS NOT NULL AND oid IN (
  SELECT refobjid FROM pg_depend WHERE refclassid = 'pg_collation'::regclass AND deptype <> 'p'
  UNION SELECT attcollation FROM pg_attribute WHERE attcollation <> 0 AND NOT attisdropped
  UNION SELECT typcollation FROM pg_type UNION SELECT rngcollation FROM pg_range
  UNION SELECT unnest(partcollation) FROM pg_partitioned_table))
SELECT current_database() AS datname, 'collation ' || oid::regcollation AS what, collversion AS recorded, actual,
  CASE WHEN actual IS NULL THEN format('update pg_catalog.pg_collation set collversion = null where oid = %s', oid)
    ELSE format('alter collation %s refresh version', oid::regcollation) END AS refresh
FROM used, pg_collation_actual_version(oid) AS actual WHERE collversion IS DISTINCT FROM actual ORDER BY 2)";

struct Mismatch {
  std::vector<std::string> changes, refreshes;
  bool operator==(const Mismatch&) const = default;
};
using Mismatches = std::map<std::string, Mismatch>;  // by database

class CollationScan {
 public:
  CollationScan(net::Loop& loop, Duration timeout, Examination& seen) : loop_(loop), timeout_(timeout), seen_(seen) {}

  // The list of databases is replicated, so that of the first member serves for all.
  void run(std::vector<deploy::ConnectionInfo> members) {
    const net::Rows databases = query({members.front()}, kDatabaseList).front();
    const BootTime deadline = loop_.after(timeout_ + 1s * static_cast<int>(std::min<size_t>(databases.size(), 60)));
    if (pg_has(databases.integer(0, "major").value_or(0), PgFeature::database_collation_version))
      collect(members, kDefaultCollations);
    for (size_t i = 0; i < databases.size(); ++i) {
      if (databases.boolean(i, "datallowconn") != true) closed_.push_back(text_at(databases, i, "datname"));
    }
    for (size_t i = 0; i < databases.size(); ++i) {
      const std::string name = text_at(databases, i, "datname");
      if (is_closed(name)) continue;
      if (loop_.now() >= deadline) {
        seen_.unknown.push_back(
            {"", fmt::format("collations: timed out after {} of {} databases; raise --timeout", i, databases.size())});
        return;
      }
      for (deploy::ConnectionInfo& member : members) member.target.dbname = name;
      collect(members, kUsedCollations);
    }
  }

  [[nodiscard]] bool is_closed(const std::string& database) const { return std::ranges::contains(closed_, database); }
  [[nodiscard]] const std::map<std::string, Mismatches>& by_member() const { return found_; }

 private:
  std::vector<net::Rows> query(const std::vector<deploy::ConnectionInfo>& members, const char* sql) {
    const auto results = query_each(loop_, members, {kUntrackedSession, sql}, timeout_);
    std::vector<net::Rows> out;
    for (size_t i = 0; i < members.size(); ++i) {
      if (!results[i].answers[1])
        seen_.unknown.push_back(
            {members[i].member, fmt::format("collations in {}: {}", members[i].target.dbname, results[i].problem)});
      out.push_back(results[i].answers[1].value_or(net::Rows()));
    }
    return out;
  }

  void collect(const std::vector<deploy::ConnectionInfo>& members, const char* sql) {
    const std::vector<net::Rows> results = query(members, sql);
    for (size_t i = 0; i < members.size(); ++i) {
      const net::Rows& rows = results[i];
      for (size_t row = 0; row < rows.size(); ++row) {
        Mismatch& mismatch = found_[members[i].member][text_at(rows, row, "datname")];
        mismatch.changes.push_back(fmt::format("version {} of {} instead of {}",
                                               rows.text(row, "actual").value_or("(none)"), text_at(rows, row, "what"),
                                               text_at(rows, row, "recorded")));
        mismatch.refreshes.push_back(text_at(rows, row, "refresh"));
      }
    }
  }

  net::Loop& loop_;
  Duration timeout_;
  Examination& seen_;
  std::vector<std::string> closed_;
  std::map<std::string, Mismatches> found_;
};

// psql would read some names as connection strings.
std::string database_argument(const std::string& name) {
  if (name.find_first_of("=:") == std::string::npos) return name;
  std::string out = "dbname='";
  for (const char c : name) out.append(c == '\'' || c == '\\' ? 1 : 0, '\\').push_back(c);
  return out + "'";
}

// A refresh only records the new version, so it must not run unless REINDEX has succeeded. CONCURRENTLY would skip
// exclusion constraints.
std::string reindex_command(doctor::Fact row, const std::string& database, const Mismatch& mismatch, bool closed) {
  const auto option = [&](const std::string& sql) { return doctor::fill(" -c {sql:shell}", row.set("sql", sql)); };
  const std::string name = net::quote_identifier(database), psql = row.text("psql");
  std::string command =
      doctor::fill("{psql} -d {dbname:shell} -v ON_ERROR_STOP=1", row.set("dbname", database_argument(database)));
  command += option("reindex database " + name);
  for (const std::string& refresh : mismatch.refreshes) command += option(refresh);
  if (!closed) return command;
  const auto allow = [&](bool allowed) {
    return psql + option(fmt::format("alter database {} allow_connections {}", name, allowed));
  };
  return fmt::format("{} && {} && {}", allow(true), command, allow(false));
}

}  // namespace

void collation_facts(net::Loop& loop, const std::vector<deploy::ConnectionInfo>& members, const Commands& commands,
                     Duration timeout, Examination& seen) {
  if (members.empty()) return;
  CollationScan scan(loop, timeout, seen);
  scan.run(members);
  const Sight& status = seen.full.sight;
  const auto leader = scan.by_member().find(status.leader.value_or(""));
  for (const auto& [member, databases] : scan.by_member()) {
    const bool leads = status.leader == member;
    for (const auto& [database, mismatch] : databases) {
      // The leader's remedy also repairs the replicas that have the same libraries.
      if (!leads && leader != scan.by_member().end() && leader->second.contains(database) &&
          leader->second.at(database) == mismatch)
        continue;
      doctor::Fact row = commands.row(member);
      row.set("database", database).set("changes", join(mismatch.changes, ", "));
      if (leads && !status.standby_cluster())
        row.set("remedy", reindex_command(row, database, mismatch, scan.is_closed(database)));
      seen.facts[doctor::kCollations].push_back(std::move(row));
    }
  }
}

}  // namespace pgdba::ops
