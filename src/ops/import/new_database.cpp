#include "ops/import/new_database.h"

#include <fmt/format.h>

#include "ops/app/app_catalog.h"
#include "ops/import/write_access.h"

namespace pgdba::ops::imports {

namespace {

// pg_get_indexdef() must describe the index completely, and the subscription must not need it to find a row.
constexpr std::string_view kDeferrableIndexes = R"(
SELECT indexrelid::regclass AS name, pg_get_indexdef(indexrelid) AS definition
FROM pg_index JOIN pg_class i ON i.oid = indexrelid JOIN pg_class t ON t.oid = indrelid
WHERE indrelid = ANY({}::regclass[]) AND NOT (indisunique OR indisexclusion OR indisclustered OR i.relispartition)
  AND t.relreplident <> 'f' AND obj_description(indexrelid, 'pg_class') IS NULL
  AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = indexrelid AND attstattarget >= 0))";

// The statements also apply to the tables that inherit the constraint. A subscription does not check foreign keys.
constexpr std::string_view kUnvalidatedConstraints = R"(
SELECT removal, format('%s; ALTER %s %s ADD CONSTRAINT %I %s; COMMENT ON CONSTRAINT %4$I ON %6$s %3$s IS %7$L', removal, kind, owner,
    conname, pg_get_constraintdef(oid), nullif(kind, 'TABLE'), obj_description(oid, 'pg_constraint')) AS creation
FROM pg_constraint,
  LATERAL (SELECT CASE conrelid WHEN 0 THEN 'DOMAIN' ELSE 'TABLE' END AS kind,
    CASE conrelid WHEN 0 THEN contypid::regtype::text ELSE conrelid::regclass::text END AS owner) AS o,
  format('ALTER %s %s DROP CONSTRAINT IF EXISTS %I', kind, owner, conname) AS removal
WHERE contype IN ('c', 'n') AND NOT convalidated AND coninhcount = 0)";

// A reader of the new database would block ALTER TABLE.
Result<void> restore_constraints(ImportRun& run) {
  if (run.record.deferred_constraints.empty()) return {};
  return terminate_sessions(run.target).and_then([&] {
    return run.target.execute_in_batches(run.record.deferred_constraints);
  });
}

}  // namespace

Result<void> create_database(ImportRun& run, const DatabaseLocale& locale) {
  return run.cluster.execute(create_app_database_sql(run.record.app, locale))
      .and_then([&] {
        return run.cluster.execute(set_read_only_sql(run.record.app, "on") +
                                   fmt::format("REVOKE ALL ON DATABASE {} FROM PUBLIC", run.quoted_app()));
      })
      .and_then([&] { return run.connect_target(run.options.jobs); });
}

Result<void> warn_of_another_sort_order(ImportRun& run) {
  const std::string sample =
      "SELECT string_agg(a || b || c, '' ORDER BY a || b || c) FROM string_to_array('1,2,a,A,b,v,W,z,-,_, ,.,+', ',') "
      "AS s, "
      "unnest(s) AS a, unnest(s) AS b, unnest(s) AS c";
  return run.source.value(sample).and_then([&](const std::string& before) {
    return run.target.value(sample).transform([&](const std::string& after) {
      if (before != after)
        run.progress.warn("the locale sorts text differently in the cluster, which has another version of its library");
    });
  });
}

std::string register_application_sql(const ImportRun& run) {
  return complete_app_role_sql(run.record.app, false);
}

Result<void> defer_indexes(ImportRun& run, const std::vector<std::string>& tables) {
  const auto rows = run.target.query(fmt::format(kDeferrableIndexes, text_array(tables)));
  if (!rows) return std::unexpected(rows.error());
  std::vector<std::string> statements;
  for (size_t i = 0; i < rows->size(); ++i) {
    run.record.deferred_indexes.push_back({cell(*rows, i, "name"), cell(*rows, i, "definition")});
    statements.push_back("DROP INDEX " + cell(*rows, i, "name"));
  }
  return run.target.execute_in_batches(statements);
}

Result<void> build_deferred_indexes(ImportRun& run) {
  constexpr std::string_view kStart = "CREATE INDEX ";
  std::vector<std::string> statements;
  for (const SavedDefinition& index : run.record.deferred_indexes)
    statements.push_back("CREATE INDEX IF NOT EXISTS " + index.definition.substr(kStart.size()));
  if (statements.empty()) return {};
  run.progress.say(fmt::format("building {} indexes", statements.size()));
  // A build that a killed command left running would conflict with the new one.
  return run.target
      .execute(fmt::format("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() "
                           "AND application_name = current_setting('application_name') AND query ~ '^{}'",
                           kStart))
      .and_then([&] { return run.target.query_all(statements); })
      .transform([&](const auto&) { run.progress.phase("built the indexes"); });
}

Result<void> defer_constraints(ImportRun& run) {
  const auto rows = run.target.query(std::string(kUnvalidatedConstraints));
  if (!rows) return std::unexpected(rows.error());
  std::vector<std::string> statements;
  for (size_t i = 0; i < rows->size(); ++i) {
    run.record.deferred_constraints.push_back(cell(*rows, i, "creation"));
    // The creation is rehearsed, because it will run after the decision.
    statements.push_back(cell(*rows, i, "creation") + ";" + cell(*rows, i, "removal"));
  }
  return run.target.execute_in_batches(statements);
}

// pg_restore has created each view after those that it reads, so the order of their OIDs is a valid one.
Result<void> refresh_materialized_views(ImportRun& run) {
  const auto views = run.source.column("SELECT oid::regclass FROM pg_class WHERE relkind = 'm' AND relispopulated")
                         .and_then([&](const auto& names) {
                           return run.target.column(fmt::format(
                               "SELECT v FROM unnest({}::regclass[]) AS v ORDER BY v::oid", text_array(names)));
                         });
  if (!views) return std::unexpected(views.error());
  for (const std::string& view : *views) {
    // The contents can depend on the database's settings, which this session has overridden.
    auto done = run.target.execute(
        fmt::format("SET LOCAL search_path = \"$user\", public; SET LOCAL row_security = on; SET LOCAL TimeZone TO "
                    "DEFAULT; REFRESH MATERIALIZED VIEW {0}; ANALYZE {0}",
                    view),
        kDataTimeout);
    if (!done) return done;
    run.progress.phase("refreshed materialized view " + view);
  }
  return {};
}

Result<void> analyze_database(ImportRun& run) {
  // The commits need not wait for a standby, because a later one waits for all earlier WAL.
  const auto statements = run.target.column(
      "SELECT 'SET LOCAL synchronous_commit = off; ANALYZE ' || oid::regclass FROM pg_class "
      "WHERE relkind IN ('r', 'p', 'm') AND oid >= 16384 AND relpersistence <> 't' AND relispopulated");
  if (!statements) return std::unexpected(statements.error());
  return run.target.query_all(*statements).transform([&](const auto&) { run.progress.phase("collected statistics"); });
}

// The sessions that were opened earlier, including the poolers', would remain read-only.
Result<void> open_database(ImportRun& run) {
  return (run.target.is_open() ? Result<void>() : run.connect_target())
      .and_then([&] { return restore_constraints(run); })
      .and_then([&] {
        return run.cluster.execute(
            set_read_only_sql(run.record.app, "") +
            fmt::format("ALTER ROLE CURRENT_USER IN DATABASE {} RESET lc_monetary", run.quoted_app()));
      })
      .and_then([&] { return terminate_sessions(run.target); });
}

Result<void> drop_database_and_roles(ImportRun& run) {
  run.target.close();
  const auto drop = run.cluster.value(
      fmt::format("SELECT format('DROP DATABASE %I WITH (FORCE)', datname) FROM pg_database WHERE datname = {0} "
                  "AND pg_get_userbyid(datdba) = {0}",
                  net::quote_literal(run.record.app)));
  if (auto done = drop.and_then([&](const std::string& sql) { return run.cluster.execute(sql); }); !done) return done;
  for (const std::string& role : run.record.created_roles) {
    auto done = run.cluster.execute("DROP ROLE IF EXISTS " + net::quote_identifier(role));
    if (!done && !run.cluster.is_open()) return done;
    if (!done) run.progress.warn(fmt::format("role {} is kept: {}", role, done.error().text));
  }
  return run.cluster.execute(delete_record_sql(run.record)).transform([&] { run.exists = false; });
}

}  // namespace pgdba::ops::imports
