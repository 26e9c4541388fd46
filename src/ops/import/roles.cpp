#include "ops/import/roles.h"

#include <fmt/format.h>

#include <algorithm>

#include "net/password.h"
#include "ops/import/write_access.h"

namespace pgdba::ops::imports {

namespace {

// pg_shdepend omits the bootstrap superuser, whose OID is 10.
constexpr std::string_view kRolesQuery = R"(
WITH RECURSIVE db AS (SELECT oid, datdba FROM pg_database WHERE datname = current_database()),
roles AS (SELECT *, rolname ~ '{}' OR rolname ~ '^(postgres|replicator|rewinder|pgbouncer|pgdba.*)$' OR rolname = {}
          AS excluded FROM pg_roles WHERE rolname !~ '^pg_'),
used(oid) AS (
  SELECT refobjid FROM pg_shdepend, db WHERE refclassid = 'pg_authid'::regclass
    AND (dbid = db.oid OR (classid = 'pg_database'::regclass AND objid = db.oid))
  UNION SELECT setrole FROM pg_db_role_setting, db WHERE setdatabase = db.oid
  UNION SELECT usesysid FROM pg_stat_activity, db WHERE datid = db.oid
  UNION SELECT oid FROM roles WHERE oid = 10 OR rolname = ANY({})
  UNION SELECT member FROM used JOIN roles USING (oid) JOIN pg_auth_members ON roleid = used.oid, db
    WHERE NOT excluded OR used.oid = datdba)
SELECT rolname, excluded, rolcanlogin,
  concat_ws(' ', CASE WHEN rolcanlogin THEN 'LOGIN' END, CASE WHEN NOT rolinherit THEN 'NOINHERIT' END,
    CASE WHEN rolcreatedb THEN 'CREATEDB' END, CASE WHEN rolbypassrls THEN 'BYPASSRLS' END,
    'CONNECTION LIMIT ' || rolconnlimit, 'VALID UNTIL ' || quote_literal(rolvaliduntil)) AS attributes,
  rolsuper OR rolcreaterole OR rolreplication OR EXISTS (
    SELECT FROM pg_auth_members WHERE member = roles.oid AND pg_get_userbyid(roleid) ~ '^pg_') AS loses_privileges
FROM roles WHERE oid IN (TABLE used) ORDER BY rolname)";

// Members of extensions keep their owner. Array types, row types and the sequences of columns follow their parent.
constexpr std::string_view kOwnershipQuery = R"(
WITH objects(class, object, owner, is_sequence) AS (
  SELECT tableoid, oid, relowner, relkind = 'S' FROM pg_class WHERE relkind IN ('r', 'p', 'v', 'm', 'f', 'S')
  UNION ALL SELECT tableoid, oid, nspowner, false FROM pg_namespace WHERE nspname !~ '^pg_'
  UNION ALL SELECT tableoid, oid, proowner, false FROM pg_proc
  UNION ALL SELECT tableoid, oid, typowner, false FROM pg_type
  UNION ALL SELECT tableoid, oid, collowner, false FROM pg_collation
  UNION ALL SELECT tableoid, oid, conowner, false FROM pg_conversion
  UNION ALL SELECT tableoid, oid, oprowner, false FROM pg_operator
  UNION ALL SELECT tableoid, oid, opcowner, false FROM pg_opclass
  UNION ALL SELECT tableoid, oid, opfowner, false FROM pg_opfamily
  UNION ALL SELECT tableoid, oid, cfgowner, false FROM pg_ts_config
  UNION ALL SELECT tableoid, oid, dictowner, false FROM pg_ts_dict
  UNION ALL SELECT tableoid, oid, stxowner, false FROM pg_statistic_ext
  UNION ALL SELECT tableoid, oid, srvowner, false FROM pg_foreign_server
  UNION ALL SELECT 'pg_largeobject'::regclass, oid, lomowner, false FROM pg_largeobject_metadata),
owners AS (SELECT oid FROM pg_roles WHERE rolname = ANY({0}) OR rolname = current_user)
SELECT format('ALTER %s %s OWNER TO %I', CASE class WHEN 'pg_proc'::regclass THEN 'ROUTINE'
  WHEN 'pg_statistic_ext'::regclass THEN 'STATISTICS' ELSE type END, identity, {1})
FROM objects, pg_identify_object(class, object, 0)
WHERE owner IN (TABLE owners)
  AND (object >= 16384 OR class = 'pg_largeobject'::regclass OR (class, object) = ('pg_namespace'::regclass, to_regnamespace('public')))
  AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = class AND objid = object AND objsubid = 0
    AND (deptype IN ('e', 'i') OR (is_sequence AND deptype = 'a')))
UNION ALL
SELECT format('ALTER DEFAULT PRIVILEGES FOR ROLE %I %s GRANT %s ON %s TO %s', {1},
  'IN SCHEMA ' || nullif(defaclnamespace, 0)::regnamespace, privilege_type,
  CASE defaclobjtype WHEN 'r' THEN 'TABLES' WHEN 'S' THEN 'SEQUENCES' WHEN 'f' THEN 'FUNCTIONS' WHEN 'T' THEN 'TYPES'
    WHEN 'n' THEN 'SCHEMAS' ELSE 'LARGE OBJECTS' END, coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC'))
FROM pg_default_acl, aclexplode(defaclacl) WHERE defaclrole IN (TABLE owners) AND grantee NOT IN (TABLE owners))";

// The application's owner takes the place of an excluded database owner. Another database owner keeps its objects, and
// the application's owner becomes its member, unless the source has both roles. The imported roles receive the
// privileges of PUBLIC on the database, so that the roles of other applications cannot connect.
constexpr std::string_view kPrivilegesQuery = R"(
WITH app(name) AS (SELECT {0}::text), roles AS (SELECT oid, rolname FROM pg_roles WHERE rolname = ANY({1})),
db AS (SELECT d.*, r.rolname AS owner FROM pg_database d LEFT JOIN roles r ON r.oid = datdba WHERE datname = current_database())
SELECT format('GRANT %I TO %I%s', g.rolname, m.rolname, CASE WHEN {2} AND to_jsonb(a) ? 'set_option'
  THEN format(' WITH ADMIN %s, INHERIT %s, SET %s', admin_option::text, to_jsonb(a)->>'inherit_option', to_jsonb(a)->>'set_option')
  WHEN admin_option THEN ' WITH ADMIN OPTION' END)
FROM pg_auth_members a JOIN roles g ON g.oid = roleid JOIN roles m ON m.oid = member
UNION ALL SELECT format('GRANT %I TO %I', name, rolname) FROM app, db, roles
  WHERE owner IS NULL AND rolname <> name AND EXISTS (SELECT FROM pg_auth_members WHERE roleid = datdba AND member = roles.oid)
    AND NOT EXISTS (SELECT FROM roles AS own WHERE own.rolname = name AND pg_has_role(own.oid, roles.oid, 'MEMBER'))
UNION ALL SELECT format('GRANT %I TO %I', owner, name) FROM app, db
  WHERE owner IS NOT NULL AND name NOT IN (SELECT rolname FROM roles)
UNION ALL SELECT format('ALTER SCHEMA %I OWNER TO %I', nspname, owner) FROM app, db, pg_namespace
  WHERE owner <> name AND pg_get_userbyid(nspowner) = 'pg_database_owner'
UNION ALL SELECT format('GRANT %s ON DATABASE %I TO %I', privilege_type, name, rolname)
  FROM app, db, aclexplode(coalesce(datacl, acldefault('d', datdba))) JOIN roles ON grantee IN (0, roles.oid)
UNION ALL SELECT format('COMMENT ON DATABASE %I IS %L', name, shobj_description(oid, 'pg_database')) FROM app, db
UNION ALL SELECT format('ALTER DATABASE %I CONNECTION LIMIT %s', name, datconnlimit) FROM app, db)";

// A list such as search_path cannot be written as one literal. Tablespaces are not imported.
constexpr std::string_view kSettingsQuery = R"(
SELECT CASE WHEN name ~ '^search_path$|_libraries$'
  THEN format('SELECT set_config(%L, %L, true); %s SET %I FROM CURRENT', name, value, object, name)
  ELSE format('%s SET %I = %L', object, name, value) END AS statement, object, name
FROM pg_db_role_setting LEFT JOIN pg_roles r ON r.oid = setrole LEFT JOIN pg_database d ON d.oid = setdatabase,
  unnest(setconfig) AS setting, split_part(setting, '=', 1) AS name, substr(setting, length(name) + 2) AS value,
  format(CASE WHEN setrole = 0 THEN 'ALTER DATABASE %2$I' WHEN setdatabase = 0 THEN 'ALTER ROLE %1$I'
    ELSE 'ALTER ROLE %1$I IN DATABASE %2$I' END, coalesce(rolname, ''), {0}) AS object
WHERE name !~ '_tablespaces?$' AND (setrole <> 0 OR name <> 'default_transaction_read_only')
  AND CASE WHEN datname = current_database() THEN setrole = 0 OR rolname = ANY({1})
      ELSE setdatabase = 0 AND (setrole = 0 OR rolname = ANY({2})) END
ORDER BY setdatabase)";

std::string imported_role_comment(const ImportRun& run) {
  return fmt::format("pgdba role imported from {}:{}", run.source_address.host, run.source_address.port);
}

bool is_placeholder(const SourceRole& role) {
  return role.excluded && !role.exists;
}

}  // namespace

std::vector<std::string> RolePlan::names(bool (*selects)(const SourceRole&)) const {
  std::vector<std::string> out;
  for (const SourceRole& role : roles) {
    if (selects(role)) out.push_back(role.name);
  }
  return out;
}

std::vector<std::string> RolePlan::imported() const {
  return names([](const SourceRole& role) { return !role.excluded; });
}

Result<RolePlan> plan_roles(ImportRun& run, std::map<std::string, Secret> passwords) {
  std::vector<std::string> named;
  for (const auto& [name, password] : passwords) named.push_back(name);
  const auto rows = run.source.query(
      fmt::format(kRolesQuery, kProviderRoles, net::quote_literal(run.superuser.primary.user), text_array(named)));
  if (!rows) return std::unexpected(rows.error());
  const auto existing =
      run.cluster.query("SELECT rolname, shobj_description(oid, 'pg_authid') AS comment FROM pg_roles");
  if (!existing) return std::unexpected(existing.error());
  std::map<std::string, std::string> comments;
  for (size_t i = 0; i < existing->size(); ++i) comments[cell(*existing, i, "rolname")] = cell(*existing, i, "comment");
  RolePlan plan{{}, std::move(passwords)};
  for (size_t i = 0; i < rows->size(); ++i) {
    SourceRole role{cell(*rows, i, "rolname"), cell(*rows, i, "attributes"), rows->boolean(i, "excluded") == true,
                    rows->boolean(i, "rolcanlogin") == true, rows->boolean(i, "loses_privileges") == true};
    role.exists = comments.contains(role.name);
    role.conflicts = role.exists && !role.excluded && comments[role.name] != imported_role_comment(run);
    if (role.name == run.source_address.user && !role.excluded && !run.source_address.password.empty())
      plan.passwords.emplace(role.name, run.source_address.password);
    plan.roles.push_back(std::move(role));
  }
  return plan;
}

Result<void> create_record_and_roles(ImportRun& run, const RolePlan& plan) {
  std::vector<SourceRole> roles = plan.roles;
  if (!std::ranges::contains(roles, run.record.app, &SourceRole::name)) roles.push_back({run.record.app, "LOGIN"});
  std::string statements;
  for (const SourceRole& role : roles) {
    if (role.exists) continue;
    std::string attributes = role.excluded ? "" : role.attributes;
    if (const auto password = plan.passwords.find(role.name); password != plan.passwords.end()) {
      const auto verifier = net::scram_verifier(password->second, role.name);
      if (!verifier) return std::unexpected(verifier.error());
      attributes += " PASSWORD " + net::quote_literal(*verifier);
    }
    statements += fmt::format("CREATE ROLE {0} {1}; COMMENT ON ROLE {0} IS {2};", net::quote_identifier(role.name),
                              attributes, net::quote_literal(imported_role_comment(run)));
    run.record.created_roles.push_back(role.name);
  }
  return run.cluster.execute(create_record_sql(run.record) + statements).transform([&] { run.exists = true; });
}

Result<void> transfer_ownership(ImportRun& run, const RolePlan& plan) {
  auto statements = run.target.column(
      fmt::format(kOwnershipQuery, text_array(plan.names([](const SourceRole& role) { return role.excluded; })),
                  net::quote_literal(run.record.app)));
  if (!statements) return std::unexpected(statements.error());
  // REASSIGN OWNED ensures that DROP OWNED removes only privileges.
  for (const std::string& role : plan.names(is_placeholder)) {
    statements->push_back(fmt::format("REASSIGN OWNED BY {0} TO {1}; DROP OWNED BY {0}; DROP ROLE {0}",
                                      net::quote_identifier(role), run.quoted_app()));
    std::erase(run.record.created_roles, role);
  }
  return run.target.execute_in_batches(*statements);
}

Result<void> copy_privileges_and_settings(ImportRun& run, const RolePlan& plan) {
  const std::string app = net::quote_literal(run.record.app), imported = text_array(plan.imported());
  const auto has_grant_options = run.cluster.value(
      "SELECT count(*) > 0 FROM pg_attribute WHERE attrelid = 'pg_auth_members'::regclass AND attname = 'set_option'");
  auto granted = has_grant_options
                     .and_then([&](const std::string& has) {
                       return run.source.column(fmt::format(kPrivilegesQuery, app, imported, has == "t"));
                     })
                     .and_then([&](const auto& statements) { return run.target.execute_in_batches(statements); });
  if (!granted) return granted;
  const auto settings =
      run.source.query(fmt::format(kSettingsQuery, app, imported, text_array(run.record.created_roles)));
  if (!settings) return std::unexpected(settings.error());
  for (size_t i = 0; i < settings->size(); ++i) {
    auto done = run.target.execute(cell(*settings, i, "statement"));
    if (!done)
      return std::unexpected(
          std::move(done.error())
              .context(fmt::format("could not copy a setting; remove it on the source with {} RESET {}",
                                   cell(*settings, i, "object"), cell(*settings, i, "name"))));
  }
  return {};
}

}  // namespace pgdba::ops::imports
