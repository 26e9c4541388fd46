#include "pg/sql/roles.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "net/password.h"
#include "pg/config/ident.h"

namespace pgdba::pg {

namespace {

constexpr Duration kRecreateAfter = 3s;

std::string roles_query(const Settings& settings) {
  std::vector<std::string> names, can_rewind;
  for (const std::string& name : {settings.superuser.user, settings.replication.user, settings.rewind_login().user,
                                  settings.pooler.user, std::string(kAgentRole)}) {
    names.push_back(net::quote_literal(name));
  }
  for (const char* function : kRewindFunctions)
    can_rewind.push_back(fmt::format("has_function_privilege(r.oid, 'pg_catalog.{}', 'EXECUTE')", function));
  return fmt::format(
      "SELECT rolname, rolcanlogin, rolsuper, rolreplication, rolconnlimit, rolpassword, {} AS can_rewind,"
      " (SELECT has_database_privilege(r.oid, d.oid, 'CONNECT') FROM pg_database d WHERE datname = {}) AS can_connect,"
      " CASE WHEN rolvaliduntil = '-infinity' THEN -1 WHEN isfinite(rolvaliduntil)"
      "   THEN floor(extract(epoch FROM rolvaliduntil) - extract(epoch FROM now()))::bigint END AS expires_in"
      " FROM pg_authid r WHERE rolname IN ({})",
      join(can_rewind, " AND "), net::quote_literal(settings.database), join(names, ", "));
}

constexpr const char* kDatabaseQuery =
    "SELECT pg_is_in_recovery() AS in_recovery, current_database() = $1 AS here, d.oid IS NOT NULL AS present,"
    " d.datallowconn, d.datconnlimit >= 0 AND pg_stat_get_db_numbackends(d.oid) >= d.datconnlimit AS limit_reached,"
    " (SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend')"
    "   >= current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int"
    "   - coalesce(current_setting('reserved_connections', true)::int, 0) AS slots_exhausted,"
    " array_to_string(ARRAY(SELECT datname FROM pg_database WHERE datallowconn ORDER BY oid LIMIT 5), chr(31)) AS names"
    " FROM (SELECT) one LEFT JOIN pg_database d ON d.datname = $1";

// What one of pgdba's roles needs. A role can have several purposes.
struct RoleNeeds {
  Login login;
  bool superuser = false;
  bool replication = false;
  bool connect = false;
  bool rewind = false;
};

std::map<std::string, RoleNeeds> role_needs(const Settings& settings, bool needs_agent_role) {
  std::map<std::string, RoleNeeds> out;
  const auto of = [&out](const Login& login) -> RoleNeeds& {
    return out.try_emplace(login.user, RoleNeeds{login}).first->second;
  };
  of(settings.superuser).superuser = true;
  if (needs_agent_role) of({kAgentRole, {}, {}}).superuser = true;
  if (!settings.replication.user.empty()) of(settings.replication).replication = true;
  RoleNeeds& rewind = of(settings.rewind_login());
  rewind.connect = rewind.rewind = true;
  if (!settings.pooler.user.empty()) of({settings.pooler.user, settings.pooler.password, {}}).connect = true;
  return out;
}

void plan_role_repairs(const RoleNeeds& needs, const RoleFacts& role, const AccessFacts& facts,
                       const Settings& settings, size_t members, std::vector<Repair>& out) {
  const std::string name = net::quote_identifier(needs.login.user);
  const auto add = [&](std::string_view fault, std::string statement) {
    out.push_back({fmt::format("role {} {}", needs.login.user, fault), std::move(statement)});
  };
  if (!role.can_login) add("could not log in", fmt::format("ALTER ROLE {} LOGIN", name));
  if (needs.superuser && !role.superuser) add("was not a superuser", fmt::format("ALTER ROLE {} SUPERUSER", name));
  if (needs.superuser || role.superuser) return;
  if (needs.replication && !role.replication)
    add("lacked the REPLICATION attribute", fmt::format("ALTER ROLE {} REPLICATION", name));
  // pg_basebackup opens two connections, and all other members may run it at once.
  const auto connections = static_cast<int64_t>(2 * members + 2);
  if (role.connection_limit >= 0 && role.connection_limit < connections)
    add("had too low a connection limit", fmt::format("ALTER ROLE {} CONNECTION LIMIT {}", name, connections));
  if (needs.connect && !role.can_connect) {
    add("could not connect to database " + settings.database,
        fmt::format("GRANT CONNECT ON DATABASE {} TO {}", net::quote_identifier(settings.database), name));
  }
  if (needs.rewind && !role.can_rewind && facts.in_configured_database) {
    add("could not execute the functions that pg_rewind needs",
        fmt::format("GRANT EXECUTE ON FUNCTION {} TO {}",
                    join({kRewindFunctions.begin(), kRewindFunctions.end()}, ", "), name));
  }
}

}  // namespace

Task<Result<AccessFacts>> read_access_facts(net::PgConnection& db, const Settings& settings, BootTime deadline) {
  auto roles = co_await db.query(roles_query(settings), {}, deadline);
  if (!roles) co_return std::unexpected(roles.error());
  auto database = co_await db.query(kDatabaseQuery, with(settings.database), deadline);
  if (!database) co_return std::unexpected(database.error());
  AccessFacts out;
  for (size_t i = 0; i < roles->size(); ++i) {
    RoleFacts& role = out.roles[std::string(roles->text(i, "rolname").value_or(""))];
    role.can_login = roles->boolean(i, "rolcanlogin").value_or(false);
    role.superuser = roles->boolean(i, "rolsuper").value_or(false);
    role.replication = roles->boolean(i, "rolreplication").value_or(false);
    role.can_connect = roles->boolean(i, "can_connect").value_or(true);
    role.can_rewind = roles->boolean(i, "can_rewind").value_or(false);
    role.connection_limit = roles->integer(i, "rolconnlimit").value_or(-1);
    role.expires_in_s = roles->integer(i, "expires_in");
    role.stored_password = Secret(std::string(roles->text(i, "rolpassword").value_or("")));
  }
  out.in_recovery = database->boolean(0, "in_recovery").value_or(true);
  out.in_configured_database = database->boolean(0, "here").value_or(false);
  out.database_exists = database->boolean(0, "present").value_or(true);
  out.database_accepts_connections = database->boolean(0, "datallowconn").value_or(true);
  out.database_limit_reached = database->boolean(0, "limit_reached").value_or(false);
  out.slots_exhausted = database->boolean(0, "slots_exhausted").value_or(false);
  out.databases = split(database->text(0, "names").value_or(""), '\x1f');
  co_return out;
}

std::vector<Repair> plan_repairs(const AccessFacts& facts, const Settings& settings, size_t members,
                                 bool needs_agent_role) {
  std::vector<Repair> out;
  for (const auto& [name, needs] : role_needs(settings, needs_agent_role)) {
    const auto role = facts.roles.find(name);
    const bool only_pooler = !needs.superuser && !needs.replication && !needs.rewind;
    if (role != facts.roles.end()) {
      // Without a password, no pooler uses the role.
      if (!only_pooler || !role->second.stored_password.empty())
        plan_role_repairs(needs, role->second, facts, settings, members, out);
    } else if (!only_pooler) {  // ensure_pooler_auth() creates that one
      const bool routine = name == kAgentRole;
      const char* attribute = needs.superuser ? " SUPERUSER" : needs.replication ? " REPLICATION" : "";
      out.push_back({fmt::format("role {} did not exist", name),
                     fmt::format("CREATE ROLE {} LOGIN{}", net::quote_identifier(name), attribute),
                     routine ? Duration{} : kRecreateAfter, needs.login, routine});
    }
  }
  const std::string database = net::quote_identifier(settings.database);
  if (!facts.database_exists) {
    out.push_back({fmt::format("database {} did not exist", settings.database),
                   fmt::format("CREATE DATABASE {} TEMPLATE template0 OWNER {}", database,
                               net::quote_identifier(settings.superuser.user)),
                   kRecreateAfter});
  } else if (!facts.database_accepts_connections) {
    out.push_back({fmt::format("database {} did not accept connections", settings.database),
                   fmt::format("ALTER DATABASE {} ALLOW_CONNECTIONS true", database), kRecreateAfter});
  }
  return out;
}

Task<Result<void>> run_repair(net::Loop& loop, net::PgConnection& db, Repair repair, BootTime deadline) {
  if (repair.new_role && !repair.new_role->password.empty()) {
    std::function<Result<std::string>()> encrypt = [role = *repair.new_role] {
      return net::scram_verifier(role.password, role.user);
    };
    auto verifier = co_await loop.offload(encrypt);
    if (!verifier) co_return std::unexpected(verifier.error());
    repair.statement += " PASSWORD " + net::quote_literal(*verifier);
  }
  auto done = co_await db.query(repair.statement, {}, deadline);
  if (!done) co_return std::unexpected(done.error());
  co_return Result<void>{};
}

}  // namespace pgdba::pg
