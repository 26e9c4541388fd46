// The checks that concern only the source.
#include <fmt/format.h>

#include <array>

#include "base/postgres_versions.h"
#include "ops/import/checks.h"
#include "ops/import/inventory.h"
#include "ops/import/write_access.h"

namespace pgdba::ops::imports {

namespace {

// The query can use `relations`, and returns the objects that fail the check.
struct CatalogCheck {
  const char* name;
  Severity severity;
  const char* query;
  const char* finding;
  const char* fix;
};

constexpr auto kChecksOfAllImports = std::to_array<CatalogCheck>({
    {"primary", Severity::refusal, "SELECT current_database() WHERE pg_is_in_recovery()",
     "the source is a standby of database", "the same command with the URL of the primary"},
    {"database ownership", Severity::refusal,
     "SELECT datdba::regrole FROM pg_database WHERE datname = current_database() AND NOT pg_has_role(datdba, 'USAGE')",
     "the role cannot make the source read-only, because it lacks the privileges of the database's owner",
     "GRANT that role to the role in the URL, or connect as the owner"},
    {"read access", Severity::refusal,
     "SELECT name FROM relations WHERE NOT has_table_privilege(oid, 'SELECT') "
     "OR NOT has_schema_privilege(relnamespace, 'USAGE')",
     "the role cannot read these relations", "GRANT their owners to the role in the URL"},
    {"row-level security", Severity::refusal,
     "SELECT name FROM relations WHERE relkind = 'r' AND row_security_active(oid)",
     "row-level security would hide rows of these tables",
     "give the role in the URL BYPASSRLS, or use the tables' owner and ALTER TABLE ... NO FORCE ROW LEVEL SECURITY"},
    {"event triggers", Severity::refusal,
     "SELECT evtname FROM pg_event_trigger t WHERE NOT EXISTS "
     "(SELECT FROM pg_depend WHERE classid = t.tableoid AND objid = t.oid AND deptype = 'e')",
     "only a superuser can own these event triggers, and imported roles are not superusers",
     "drop them on the source, and create them after the cutover"},
    {"publications", Severity::warning, "SELECT pubname FROM pg_publication WHERE pubname !~ '^pgdba_import_'",
     "these publications are not imported", "create them again after the cutover"},
});

constexpr auto kChecksOfOnlineImports = std::to_array<CatalogCheck>({
    {"wal_level", Severity::refusal,
     "SELECT setting FROM pg_settings WHERE name = 'wal_level' AND setting <> 'logical'",
     "wal_level of the source is not logical",
     "set wal_level = logical and restart the source (Amazon RDS and Aurora: rds.logical_replication = 1; Cloud SQL: "
     "cloudsql.logical_decoding = on; AlloyDB: alloydb.logical_decoding = on; Azure: wal_level), or use --offline"},
    {"replication privilege", Severity::refusal,
     "SELECT rolname FROM pg_roles WHERE rolname = current_user AND NOT (rolsuper OR rolreplication OR EXISTS "
     "(SELECT FROM pg_roles r WHERE r.rolname = 'rds_replication' AND pg_has_role(r.oid, 'MEMBER')))",
     "this role cannot use replication slots",
     "ALTER ROLE ... REPLICATION (Amazon RDS: GRANT rds_replication), or use --offline"},
    {"table ownership", Severity::refusal,
     "SELECT name FROM relations WHERE relkind = 'r' AND NOT in_extension AND NOT pg_has_role(relowner, 'USAGE')",
     "only their owners can publish these tables", "GRANT their owners to the role in the URL"},
    // Each table that is being copied needs a slot and a sender of its own.
    {"free slots", Severity::refusal,
     "SELECT name FROM (VALUES ('max_replication_slots', (SELECT count(*) FROM pg_replication_slots)), "
     "('max_wal_senders', (SELECT count(*) FROM pg_stat_replication))) AS v(name, used) "
     "WHERE current_setting(name)::int - used < 3",
     "the import needs three replication slots and WAL senders, and these settings of the source are too low",
     "raise them and restart the source, or drop unused slots"},
    {"large objects", Severity::refusal, "SELECT count(*) FROM pg_largeobject_metadata HAVING count(*) > 0",
     "logical replication does not copy large objects, and their number is", "the same command with --offline"},
    {"replica triggers", Severity::refusal,
     "SELECT format('%I on %s', tgname, name) FROM relations r JOIN pg_trigger ON tgrelid = r.oid "
     "WHERE tgenabled IN ('A', 'R')",
     "these triggers would fire again for replicated rows", "ALTER TABLE ... ENABLE TRIGGER, or use --offline"},
    {"unlogged tables", Severity::warning, "SELECT name FROM relations WHERE relkind = 'r' AND relpersistence = 'u'",
     "these unlogged tables are copied during the write pause, and a failover empties them",
     "to avoid both, ALTER TABLE ... SET LOGGED"},
});

constexpr auto kChecksOfThePause = std::to_array<CatalogCheck>({
    {"read-only mode", Severity::refusal,
     "SELECT setrole::regrole FROM pg_db_role_setting, unnest(setconfig) AS setting WHERE setrole <> 0 "
     "AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database())) "
     "AND CASE WHEN setting ~ '^default_transaction_read_only=' THEN NOT split_part(setting, '=', 2)::boolean END "
     "AND pg_get_userbyid(setrole) !~ (TABLE provider_roles)",
     "these roles have a setting that overrides the read-only mode of the source",
     "ALTER ROLE ... [IN DATABASE ...] RESET default_transaction_read_only"},
    {"prepared transactions", Severity::refusal,
     "SELECT gid FROM pg_prepared_xacts WHERE database = current_database()",
     "these prepared transactions could commit after the cutover", "COMMIT PREPARED or ROLLBACK PREPARED"},
    {"subscriptions", Severity::refusal,
     "SELECT subname FROM pg_subscription JOIN pg_database d ON d.oid = subdbid "
     "WHERE datname = current_database() AND subenabled",
     "these subscriptions write to the source even in read-only mode",
     "ALTER SUBSCRIPTION ... DISABLE, and create them again after the cutover"},
});

std::string with_relations(std::string_view query) {
  return fmt::format("{}, provider_roles AS (SELECT '{}') {}", kWithRelations, kProviderRoles, query);
}

Result<void> run_catalog_checks(Database& source, std::span<const CatalogCheck> list, Checklist& checks) {
  for (const CatalogCheck& check : list) {
    const auto objects = source.column(with_relations(check.query));
    if (!objects) return std::unexpected(objects.error());
    checks.add(check.name, check.severity, check.finding, *objects, check.fix);
  }
  return {};
}

// The expressions that a restore or a subscription evaluates, if they call a function that initdb did not create.
constexpr std::string_view kExpressionsWithFunctions = R"(
SELECT name, coalesce(query, format('SELECT %s FROM ONLY %s', pg_get_expr(tree, r.oid), name)) AS query
FROM relations r JOIN (
  SELECT indrelid, indexprs, NULL FROM pg_index UNION ALL SELECT indrelid, indpred, NULL FROM pg_index
  UNION ALL SELECT conrelid, conbin, NULL FROM pg_constraint WHERE convalidated
  UNION ALL SELECT adrelid, adbin, NULL FROM pg_attrdef
    JOIN pg_attribute ON attrelid = adrelid AND attnum = adnum AND attgenerated <> ''
  UNION ALL SELECT oid, ev_action, rtrim(pg_get_viewdef(oid), ';') FROM pg_class
    JOIN (SELECT ev_class, ev_action FROM pg_rewrite) AS w ON ev_class = oid WHERE relkind = 'm' AND relispopulated
) AS e(relation, tree, query) ON relation = r.oid WHERE tree::text ~ ':funcid [0-9]{5}')";

// Like this session, a restore and a subscription have no schema of the application in their search_path.
Result<void> check_functions(Database& source, Checklist& checks) {
  const auto rows = source.query(with_relations(kExpressionsWithFunctions));
  if (!rows) return std::unexpected(rows.error());
  std::vector<std::string> failing;
  for (size_t i = 0; i < rows->size(); ++i) {
    const auto tried =
        source.execute(fmt::format("SET LOCAL transaction_read_only = on; SET LOCAL statement_timeout = '5s'; "
                                   "SELECT length(sample::text) FROM ({}) AS sample LIMIT 100",
                                   cell(*rows, i, "query")));
    if (!tried && !source.is_open()) return tried;
    if (!tried && tried.error().code == Errc::not_found) failing.push_back(cell(*rows, i, "name"));
  }
  checks.add("functions", Severity::refusal,
             "an index, constraint, generated column or query of these relations calls a function that depends on "
             "search_path",
             failing, "ALTER FUNCTION ... SET search_path FROM CURRENT, in a session of the application's role");
  return {};
}

// With REPLICA IDENTITY FULL, the subscriber finds a row by comparing all columns.
Result<std::vector<std::string>> unfit_for_full_identity(Database& source, const std::vector<std::string>& tables) {
  auto unfit = source.column(with_relations(
      fmt::format("SELECT name FROM relations r WHERE (name = ANY({}) OR relreplident = 'f') AND relkind = 'r' AND "
                  "EXISTS (SELECT FROM pg_attribute WHERE attrelid = r.oid AND attgenerated <> '' AND NOT attisdropped)"
                  " AND indkey IS NULL",
                  text_array(tables))));
  for (const std::string& table : tables) {
    const auto comparable = source.execute(fmt::format("SELECT DISTINCT * FROM ONLY {} LIMIT 0", table));
    if (!comparable && !source.is_open()) return std::unexpected(comparable.error());
    if (!comparable && comparable.error().code == Errc::not_found && unfit) unfit->push_back(table);
  }
  return unfit;
}

Result<void> check_keys(ImportRun& run, Checklist& checks) {
  const auto keyless = read_keyless_tables(run.source);
  if (!keyless) return std::unexpected(keyless.error());
  std::vector<std::string> names;
  for (const SavedDefinition& table : *keyless) names.push_back(table.name);
  if (run.options.keyless == "copy") {
    checks.add("keys", Severity::warning, "these tables have no key and are copied during the write pause", names,
               "the pause grows with their size");
  } else if (run.options.keyless == "full") {
    const auto unfit = unfit_for_full_identity(run.source, names);
    if (!unfit) return std::unexpected(unfit.error());
    checks.add("keys", Severity::refusal,
               "REPLICA IDENTITY FULL does not work with a generated column, or a type without equality such as json",
               *unfit, "add a primary key, or use --keyless copy");
  } else {
    checks.add("keys", Severity::refusal,
               "UPDATE and DELETE on the source would fail once these tables without a key are published", names,
               "add a primary key, or use --keyless full (sets REPLICA IDENTITY FULL until the cutover) or --keyless "
               "copy (copies them during the write pause)");
  }
  return {};
}

}  // namespace

// A pooler invents the process ID that it sends at login.
Outcome<void> check_not_a_pooler(ImportRun& run) {
  const auto pid = run.source.value("SELECT pg_backend_pid()");
  if (!pid) return std::unexpected(as_failure(pid.error(), "the same command"));
  if (*pid != run.source.backend_pids())
    return give_up(Exit::refused, "the source URL leads to a connection pooler, which does not preserve a session",
                   "the same command with the address of the PostgreSQL server itself");
  if (run.source.major() < kOldestMajor)
    return give_up(
        Exit::refused,
        fmt::format("the source runs PostgreSQL {}, and {} or later is required", run.source.major(), kOldestMajor),
        "pg_dump --format=custom, then: pgdba import FILE --app " + run.record.app);
  return {};
}

Result<std::vector<SavedDefinition>> read_keyless_tables(Database& source) {
  return source
      .query(with_relations(
          "SELECT name, CASE WHEN relreplident = 'n' THEN 'NOTHING' WHEN relreplident = 'i' AND indkey IS NOT NULL "
          "THEN "
          "(SELECT format('USING INDEX %I', relname) FROM pg_index JOIN pg_class i ON i.oid = indexrelid "
          "WHERE indrelid = r.oid AND indisreplident) ELSE 'DEFAULT' END AS identity FROM relations r "
          "WHERE relkind = 'r' AND relpersistence = 'p' AND NOT in_extension AND NOT has_identity ORDER BY name"))
      .transform([](const net::Rows& rows) {
        std::vector<SavedDefinition> out;
        for (size_t i = 0; i < rows.size(); ++i) out.push_back({cell(rows, i, "name"), cell(rows, i, "identity")});
        return out;
      });
}

Result<void> check_source(ImportRun& run, Checklist& checks) {
  const auto done = run_catalog_checks(run.source, kChecksOfAllImports, checks).and_then([&] {
    return check_functions(run.source, checks);
  });
  if (!done || run.options.offline) return done;
  return run_catalog_checks(run.source, kChecksOfOnlineImports, checks).and_then([&] {
    return check_keys(run, checks);
  });
}

// A superuser counts only while it is connected, because every server has one.
Result<void> check_pause(ImportRun& run, const std::vector<std::string>& login_roles, Checklist& checks) {
  const auto roles = run.source.column(fmt::format(
      "SELECT rolname FROM pg_roles WHERE (rolname IN (SELECT rolname FROM ({}) AS s) OR (rolname = ANY({}) AND NOT "
      "rolsuper)) AND NOT current_setting('is_superuser')::boolean AND (rolsuper OR NOT (pg_has_role(oid, 'USAGE') OR "
      "pg_has_role('pg_signal_backend', 'USAGE')))",
      application_sessions_query(), text_array(login_roles)));
  if (!roles) return std::unexpected(roles.error());
  checks.add("terminating sessions", Severity::refusal, "the role cannot terminate the sessions of these roles", *roles,
             "GRANT pg_signal_backend to the role in the URL, and close the sessions of superusers");
  return run_catalog_checks(run.source, kChecksOfThePause, checks);
}

}  // namespace pgdba::ops::imports
