// The database and roles of an application in PostgreSQL's catalogs.
//
// A comment on each role identifies it, so the state is replicated and restored with the data. The roles cannot change
// that comment. Invariant: a role without it, and a database of another owner, are never modified.
#pragma once

#include <string>
#include <vector>

#include "base/outcome.h"
#include "deploy/admin_session.h"
#include "ops/app/database_locale.h"

namespace pgdba::ops {

enum class AppRoleState { absent, unrelated, incomplete, complete };

struct AppState {
  std::string name;  // of the database and its owner
  AppRoleState owner = AppRoleState::absent, reader = AppRoleState::absent;
  std::string database_owner;                              // empty: the database does not exist
  bool alias_is_taken = false;                             // a database is named NAME_ro
  bool owner_is_locked = false, reader_is_locked = false;  // NOLOGIN
  bool database_is_locked = false;                         // CONNECTION LIMIT 0
  bool owner_creates_databases = false, routes_reads = false;

  [[nodiscard]] std::string reader_name() const { return name + "_ro"; }
};

Outcome<void> check_app_name(const std::string& name);
Result<AppState> read_app(deploy::AdminSession& session, const std::string& name);
Result<std::vector<AppState>> read_apps(deploy::AdminSession& session);

std::string create_app_role_sql(const std::string& role, bool read_only);
std::string complete_app_role_sql(const std::string& role, bool read_only);
std::string create_app_database_sql(const std::string& name, const DatabaseLocale& locale);
std::string open_app_database_sql(const AppState& app);
// The statements that give the application exactly these options.
std::vector<std::string> app_option_statements(const AppState& app, bool createdb, bool route_reads);

// Kinds of objects are letters of pg_default_acl.defaclobjtype.
inline constexpr std::string_view kAllObjectKinds = "nrS";

struct AppRepair {
  std::vector<std::string> statements;
  std::string kinds_without_defaults;
};

// What a role lacks in the privileges of the database and the schema public, and in the default privileges.
// `database` is connected to the application's database.
Result<AppRepair> missing_app_privileges(deploy::AdminSession& database, const AppState& app, bool read_only);
// The same for the roles that are set up.
Result<std::vector<std::string>> privilege_repairs(deploy::AdminSession& database, const AppState& app);
// The statements that let the read-only role read the owner's other existing objects of these kinds.
Result<std::vector<std::string>> missing_object_privileges(deploy::AdminSession& database, const AppState& app,
                                                           std::string_view kinds);

}  // namespace pgdba::ops
