// What the catalogs say about the roles and the database that pgdba uses, and the statements that restore what is
// missing.
//
// Invariant: no repair changes the password of an existing role or its expiry date, and none revokes anything.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/secret.h"
#include "net/pq.h"
#include "pg/server/server.h"

namespace pgdba::pg {

inline constexpr std::array<const char*, 4> kRewindFunctions = {
    "pg_ls_dir(text, boolean, boolean)", "pg_stat_file(text, boolean)", "pg_read_binary_file(text)",
    "pg_read_binary_file(text, bigint, bigint, boolean)"};

struct RoleFacts {
  bool can_login = true;
  bool superuser = false;
  bool replication = false;
  bool can_connect = true;  // to the configured database
  bool can_rewind = true;   // may execute kRewindFunctions in the database of the session
  int64_t connection_limit = -1;
  std::optional<int64_t> expires_in_s;  // VALID UNTIL; negative: the password has expired
  Secret stored_password;
};

struct AccessFacts {
  std::map<std::string, RoleFacts> roles;  // those of pgdba's roles that exist
  bool in_recovery = false;
  bool in_configured_database = true;  // the session that read these facts
  bool database_exists = true;
  bool database_accepts_connections = true;
  bool database_limit_reached = false;
  bool slots_exhausted = false;        // only superusers can connect
  std::vector<std::string> databases;  // a few that accept connections
};

// A local_target() whose statements are not written to the server's log.
net::PgTarget quiet_target(const Server& server, std::string application_name);

// `db` is a superuser's connection.
Task<Result<AccessFacts>> read_access_facts(net::PgConnection& db, const Settings& settings, BootTime deadline);

struct Repair {
  std::string fault;
  std::string statement;
  // How long the fault must have lasted. Scripts such as pg_dumpall's drop an object and then create it again.
  Duration delay{};
  std::optional<Login> new_role{};  // `statement` creates this role, and run_repair() appends its password
  bool routine = false;             // does not undo an operator's change
};

// Pure. `members` is the size of the cluster, which determines how many connections a role needs.
std::vector<Repair> plan_repairs(const AccessFacts& facts, const Settings& settings, size_t members,
                                 bool needs_agent_role);

// `db` is a connection to a quiet_target() on the primary.
Task<Result<void>> run_repair(net::Loop& loop, net::PgConnection& db, Repair repair, BootTime deadline);

}  // namespace pgdba::pg
