// Rebuilds the statistics after an upgrade. Unlike vacuumdb, ANALYZE also covers partitioned tables.
#include <fmt/format.h>

#include "base/postgres_versions.h"
#include "upgrade/databases.h"

namespace pgdba::upgrade {

namespace {

constexpr const char* kOutdatedExtensions = R"(
  SELECT format('extension %1$s in database %2$s can be updated from %3$s to %4$s: ALTER EXTENSION %1$I UPDATE',
                name, current_database(), installed_version, default_version)
  FROM pg_available_extensions WHERE installed_version <> default_version)";

constexpr const char* kAnalyzableTables =
    "SELECT oid::regclass FROM pg_class WHERE relkind IN ('r', 'm', 'p') AND relpersistence <> 't' ORDER BY oid";

// Before version 17, index expressions are evaluated with the session's search path. One that fails ends ANALYZE, which
// is then repeated for each table.
Result<void> analyze_database(Job& job, const std::string& database, Column& warnings) {
  const SessionSettings settings = {{"search_path", std::string(kDatabaseDefault)}};
  if (query(job, "ANALYZE", database, settings)) return {};
  const auto tables = query(job, kAnalyzableTables, database);
  if (!tables) return std::unexpected(tables.error());
  for (const std::string& table : *tables) {
    const auto analyzed = query(job, "ANALYZE " + table, database, settings);
    if (analyzed) continue;
    if (const auto connected = query(job, "SELECT 1"); !connected) return std::unexpected(connected.error());
    warnings.push_back(fmt::format("could not analyze table {}: {}", table, analyzed.error().text));
  }
  return {};
}

}  // namespace

Result<jobs::Warnings> analyze_job(Job& job, const jobs::Analyze& /*order*/) {
  const auto databases = connectable_databases(job);
  if (!databases) return std::unexpected(databases.error());
  // From version 18 on, pg_upgrade keeps most statistics. Before that, rough ones are better than waiting for exact
  // ones. Errors are reported by the second pass.
  if (!pg_has(job.member.postgres, PgFeature::upgrade_keeps_statistics)) {
    for (const std::string& database : *databases)
      (void)query(job, "ANALYZE", database,
                  {{"search_path", std::string(kDatabaseDefault)}, {"default_statistics_target", "1"}});
    backup::say("computing exact statistics");
  }
  Column warnings;
  for (const std::string& database : *databases) {
    if (auto done = analyze_database(job, database, warnings); !done) return std::unexpected(done.error());
  }
  return query_all_databases(job, kOutdatedExtensions).transform([&](const Column& outdated) {
    warnings.insert(warnings.end(), outdated.begin(), outdated.end());
    return jobs::Warnings{warnings};
  });
}

}  // namespace pgdba::upgrade
