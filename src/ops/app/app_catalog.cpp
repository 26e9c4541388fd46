#include "ops/app/app_catalog.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cctype>

#include "base/text.h"

namespace pgdba::ops {

namespace {

constexpr size_t kMaxAppName = 60;  // leaves room for "_ro" in an identifier
constexpr std::array<std::string_view, 13> kReservedAppNames = {
    "postgres", "replicator", "rewinder",    "pgbouncer", "template0", "template1", "public",
    "none",     "all",        "replication", "sameuser",  "samerole",  "samegroup"};

// Before PostgreSQL 15, the superuser owns the schema public and every role can create objects in it.
constexpr std::string_view kMissingForOwner = R"(
SELECT statement FROM app LEFT JOIN pg_namespace ON nspname = 'public', LATERAL (VALUES
  (1, format('REVOKE ALL ON DATABASE %I FROM PUBLIC', datname), 0 IN (SELECT grantee FROM aclexplode(acl))),
  (2, format('GRANT ALL ON DATABASE %I TO %s', datname, owner),
   (SELECT count(DISTINCT privilege_type) FROM aclexplode(acl) WHERE grantee = owner) < 3),
  (3, 'CREATE SCHEMA public', nspowner IS NULL),
  (4, format('ALTER SCHEMA public OWNER TO %s', owner), (nspowner = ANY(owners)) IS NOT TRUE),
  (5, format('GRANT ALL ON SCHEMA public TO %s', owner), nspacl IS NOT NULL AND
   (SELECT count(DISTINCT privilege_type) FROM aclexplode(nspacl) WHERE grantee = nspowner) < 2),
  (6, 'REVOKE CREATE ON SCHEMA public FROM PUBLIC',
   EXISTS (SELECT FROM aclexplode(nspacl) WHERE grantee = 0 AND privilege_type = 'CREATE'))
) AS steps(step, statement, missing) WHERE missing ORDER BY step)";

constexpr std::string_view kMissingForReader = R"(
SELECT format('ALTER ROLE %s SET default_transaction_read_only = on', grantee) AS statement, '' AS kind FROM app
WHERE NOT EXISTS (SELECT FROM pg_db_role_setting WHERE setrole = grantee AND setdatabase = 0
  AND 'default_transaction_read_only=on' = ANY(setconfig))
UNION ALL
SELECT format('%sGRANT %s ON %s TO %s', prefix, privilege, object, app.grantee), kind FROM app, LATERAL (
  SELECT '', 'CONNECT', format('DATABASE %I', datname), acl, ''
  UNION ALL
  SELECT '', 'USAGE', 'SCHEMA public', nspacl, '' FROM pg_namespace WHERE nspname = 'public' AND nspowner = ANY(owners)
  UNION ALL
  SELECT format('ALTER DEFAULT PRIVILEGES FOR ROLE %s ', owner), privilege, objects, (SELECT defaclacl FROM pg_default_acl
    WHERE defaclrole = owner AND defaclnamespace = 0 AND defaclobjtype::text = kind), kind
  FROM (VALUES ('n', 'USAGE', 'SCHEMAS'), ('r', 'SELECT', 'TABLES'), ('S', 'SELECT', 'SEQUENCES'))
    AS kinds(kind, privilege, objects)
) AS wanted(prefix, privilege, object, granted, kind)
WHERE NOT EXISTS (SELECT FROM aclexplode(granted) AS g WHERE g.grantee = app.grantee AND privilege_type = privilege))";

// GRANT ... ON ALL TABLES would include those of other owners.
constexpr std::string_view kMissingOnObjects = R"(
SELECT format('GRANT %s ON %s TO %s', privilege, object, app.grantee) AS statement FROM app, LATERAL (
  SELECT 'n', 'USAGE', format('SCHEMA %I', nspname), nspacl FROM pg_namespace
  WHERE nspowner = owner AND nspname <> 'public'
  UNION ALL
  SELECT CASE relkind WHEN 'S' THEN 'S' ELSE 'r' END, 'SELECT', oid::regclass::text, relacl FROM pg_class
  WHERE relowner = owner AND relkind IN ('r', 'p', 'v', 'm', 'f', 'S') AND relpersistence <> 't'
) AS wanted(kind, privilege, object, granted)
WHERE NOT EXISTS (SELECT FROM aclexplode(granted) AS g WHERE g.grantee = app.grantee AND privilege_type = privilege)
  AND strpos({}, kind) > 0)";

// `query` can use the relation `app`, and returns the column `statement`, and optionally `kind`.
Result<AppRepair> query_repair(deploy::AdminSession& database, const AppState& app, bool read_only,
                               std::string_view query) {
  const auto rows = database.query(fmt::format(
      R"(WITH app AS (
  SELECT {0}::regrole AS owner, array_remove(ARRAY[{0}::regrole, to_regrole('pg_database_owner')], NULL)::oid[] AS owners,
         {1}::regrole AS grantee, coalesce(datacl, acldefault('d', datdba)) AS acl, datname
  FROM pg_database WHERE datname = current_database()) {2})",
      net::quote_literal(net::quote_identifier(app.name)),
      net::quote_literal(net::quote_identifier(read_only ? app.reader_name() : app.name)), query));
  if (!rows) return std::unexpected(rows.error());
  AppRepair repair;
  for (size_t i = 0; i < rows->size(); ++i) {
    repair.statements.emplace_back(rows->text(i, "statement").value_or(""));
    repair.kinds_without_defaults += rows->text(i, "kind").value_or("");
  }
  return repair;
}

std::string app_role_comment(bool read_only, bool complete) {
  return fmt::format("pgdba application {}{}", read_only ? "reader" : "owner", complete ? "" : " (incomplete)");
}

AppRoleState app_role_state(std::optional<std::string_view> comment, bool read_only) {
  if (!comment) return AppRoleState::absent;
  if (*comment == app_role_comment(read_only, true)) return AppRoleState::complete;
  return *comment == app_role_comment(read_only, false) ? AppRoleState::incomplete : AppRoleState::unrelated;
}

// `names` is a query, which can use `roles`.
Result<std::vector<AppState>> query_apps(deploy::AdminSession& session, const std::string& names) {
  const auto rows = session.query(fmt::format(
      R"(WITH roles AS (
  SELECT rolname, rolcanlogin, rolcreatedb, coalesce(shobj_description(oid, 'pg_authid'), '') AS comment FROM pg_roles)
SELECT app, (SELECT comment FROM roles WHERE rolname = app) AS owner,
       (SELECT comment FROM roles WHERE rolname = app || '_ro') AS reader,
       (SELECT pg_get_userbyid(datdba) FROM pg_database WHERE datname = app) AS database_owner,
       EXISTS (SELECT FROM pg_database WHERE datname = app || '_ro') AS alias_is_taken,
       (SELECT NOT rolcanlogin FROM roles WHERE rolname = app) AS owner_is_locked,
       (SELECT NOT rolcanlogin FROM roles WHERE rolname = app || '_ro') AS reader_is_locked,
       (SELECT datconnlimit = 0 FROM pg_database WHERE datname = app) AS database_is_locked,
       (SELECT rolcreatedb FROM roles WHERE rolname = app) AS createdb,
       (SELECT 'pgdba.route_reads=on' = ANY(setconfig) FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase
        WHERE datname = app AND setrole = 0) AS routes_reads
FROM ({}) AS apps(app) ORDER BY app)",
      names));
  if (!rows) return std::unexpected(rows.error());
  std::vector<AppState> out;
  for (size_t i = 0; i < rows->size(); ++i) {
    out.push_back({std::string(rows->text(i, "app").value_or("")), app_role_state(rows->text(i, "owner"), false),
                   app_role_state(rows->text(i, "reader"), true),
                   std::string(rows->text(i, "database_owner").value_or("")),
                   rows->boolean(i, "alias_is_taken") == true, rows->boolean(i, "owner_is_locked") == true,
                   rows->boolean(i, "reader_is_locked") == true, rows->boolean(i, "database_is_locked") == true,
                   rows->boolean(i, "createdb") == true, rows->boolean(i, "routes_reads") == true});
  }
  return out;
}

}  // namespace

Outcome<void> check_app_name(const std::string& name) {
  const auto invalid = [](const std::string& why) {
    return give_up(Exit::usage, "invalid application name: " + why, "the same command with a name such as shop");
  };
  const auto plain = [](unsigned char c) { return c < 0x80 && (std::isalnum(c) != 0 || c == '_' || c == '-'); };
  if (name.empty() || name.size() > kMaxAppName)
    return invalid(fmt::format("it must have 1 to {} characters", kMaxAppName));
  if (name.front() == '-' || !std::ranges::all_of(name, plain))
    return invalid(
        "it can contain only ASCII letters, digits, underscores and hyphens, and cannot start with a hyphen");
  const std::string folded = lower(name);
  if (folded.ends_with("_ro")) return invalid("the suffix _ro is reserved for replica connections and read-only roles");
  if (folded.starts_with("pg_") || folded.starts_with("pgdba") || std::ranges::count(kReservedAppNames, folded) > 0)
    return invalid(name + " is reserved");
  return {};
}

Result<AppState> read_app(deploy::AdminSession& session, const std::string& name) {
  return query_apps(session, "SELECT " + net::quote_literal(name)).transform([](const auto& apps) {
    return apps.front();
  });
}

Result<std::vector<AppState>> read_apps(deploy::AdminSession& session) {
  return query_apps(session, fmt::format("SELECT rolname::text FROM roles WHERE comment IN ('{}', '{}')",
                                         app_role_comment(false, true), app_role_comment(false, false)));
}

std::string create_app_role_sql(const std::string& role, bool read_only) {
  return fmt::format("CREATE ROLE {0} LOGIN; COMMENT ON ROLE {0} IS '{1}';", net::quote_identifier(role),
                     app_role_comment(read_only, false));
}

std::string complete_app_role_sql(const std::string& role, bool read_only) {
  return fmt::format("COMMENT ON ROLE {} IS '{}';", net::quote_identifier(role), app_role_comment(read_only, true));
}

// The limit keeps other roles out until their privileges are revoked.
std::string create_app_database_sql(const std::string& name, const DatabaseLocale& locale) {
  return fmt::format("CREATE DATABASE {0} OWNER {0} CONNECTION LIMIT 0{1}", net::quote_identifier(name),
                     locale.clauses());
}

std::string open_app_database_sql(const AppState& app) {
  return fmt::format("ALTER DATABASE {} CONNECTION LIMIT -1", net::quote_identifier(app.name));
}

std::vector<std::string> app_option_statements(const AppState& app, bool createdb, bool route_reads) {
  const std::string name = net::quote_identifier(app.name);
  std::vector<std::string> out;
  if (createdb != app.owner_creates_databases)
    out.push_back(fmt::format("ALTER ROLE {} {};", name, createdb ? "CREATEDB" : "NOCREATEDB"));
  if (route_reads != app.routes_reads)
    out.push_back(fmt::format("ALTER DATABASE {} {};", name,
                              route_reads ? "SET pgdba.route_reads = on" : "RESET pgdba.route_reads"));
  return out;
}

Result<AppRepair> missing_app_privileges(deploy::AdminSession& database, const AppState& app, bool read_only) {
  return query_repair(database, app, read_only, read_only ? kMissingForReader : kMissingForOwner);
}

Result<std::vector<std::string>> privilege_repairs(deploy::AdminSession& database, const AppState& app) {
  std::vector<std::string> out;
  for (const bool read_only : {false, true}) {
    if ((read_only ? app.reader : app.owner) != AppRoleState::complete) continue;
    const auto repair = missing_app_privileges(database, app, read_only);
    if (!repair) return std::unexpected(repair.error());
    out.append_range(repair->statements);
  }
  return out;
}

Result<std::vector<std::string>> missing_object_privileges(deploy::AdminSession& database, const AppState& app,
                                                           std::string_view kinds) {
  if (kinds.empty()) return {};
  return query_repair(database, app, true, fmt::format(kMissingOnObjects, net::quote_literal(kinds)))
      .transform([](AppRepair repair) { return std::move(repair.statements); });
}

}  // namespace pgdba::ops
