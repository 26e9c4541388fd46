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
      R"(WITH roles AS (SELECT rolname, coalesce(shobj_description(oid, 'pg_authid'), '') AS comment FROM pg_roles)
SELECT app, (SELECT comment FROM roles WHERE rolname = app) AS owner,
       (SELECT comment FROM roles WHERE rolname = app || '_ro') AS reader,
       (SELECT pg_get_userbyid(datdba) FROM pg_database WHERE datname = app) AS database_owner,
       EXISTS (SELECT FROM pg_database WHERE datname = app || '_ro') AS alias_is_taken
FROM ({}) AS apps(app) ORDER BY app)",
      names));
  if (!rows) return std::unexpected(rows.error());
  std::vector<AppState> out;
  for (size_t i = 0; i < rows->size(); ++i) {
    out.push_back({std::string(rows->text(i, "app").value_or("")), app_role_state(rows->text(i, "owner"), false),
                   app_role_state(rows->text(i, "reader"), true),
                   std::string(rows->text(i, "database_owner").value_or("")),
                   rows->boolean(i, "alias_is_taken") == true});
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
std::string create_app_database_sql(const AppState& app) {
  return fmt::format("CREATE DATABASE {0} OWNER {0} CONNECTION LIMIT 0", net::quote_identifier(app.name));
}

std::string app_privileges_sql(const AppState& app, bool read_only) {
  const std::string owner = net::quote_identifier(app.name);
  if (!read_only) {
    // Before PostgreSQL 15, the superuser owns the schema and every role can create objects in it.
    return fmt::format(R"(REVOKE ALL ON DATABASE {0} FROM PUBLIC;
ALTER DATABASE {0} CONNECTION LIMIT -1;
CREATE SCHEMA IF NOT EXISTS public;
ALTER SCHEMA public OWNER TO {0};
REVOKE CREATE ON SCHEMA public FROM PUBLIC;)",
                       owner);
  }
  // GRANT ... ON ALL TABLES would include those of other owners.
  return fmt::format(R"(GRANT CONNECT ON DATABASE {0} TO {1};
ALTER ROLE {1} SET default_transaction_read_only = on;
ALTER DEFAULT PRIVILEGES FOR ROLE {0} GRANT USAGE ON SCHEMAS TO {1};
ALTER DEFAULT PRIVILEGES FOR ROLE {0} GRANT SELECT ON TABLES TO {1};
ALTER DEFAULT PRIVILEGES FOR ROLE {0} GRANT SELECT ON SEQUENCES TO {1};
DO $$DECLARE privilege text; BEGIN
  FOR privilege IN
    SELECT format('USAGE ON SCHEMA %I', nspname) FROM pg_namespace WHERE nspowner = '{0}'::regrole
    UNION ALL
    SELECT format('SELECT ON %s', oid::regclass) FROM pg_class
    WHERE relowner = '{0}'::regrole AND relkind IN ('r', 'p', 'v', 'm', 'f', 'S') AND relpersistence <> 't'
  LOOP
    EXECUTE format('GRANT %s TO {1}', privilege);
  END LOOP;
END$$;)",
                     owner, net::quote_identifier(app.reader_name()));
}

}  // namespace pgdba::ops
