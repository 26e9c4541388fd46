#include "backup/role_passwords.h"

#include <fmt/format.h>

#include "base/text.h"

namespace pgdba::backup {

namespace {

// ALTER ROLE could not copy a missing expiration time, and a password check module could reject a verifier.
constexpr const char* kPasswordStatements = R"(
  SELECT pg_is_in_recovery() AS standby, string_agg(format(
    'UPDATE pg_authid SET rolpassword = %L, rolvaliduntil = %L WHERE rolname = %L AND (%L OR %s);',
    rolpassword, to_json(rolvaliduntil) #>> '{{}}', rolname, rolname = ANY (ARRAY[{1}]::name[]), {2}), ''
    ORDER BY rolname) AS statements
  FROM pg_authid WHERE rolname = ANY (ARRAY[{1}]::name[]) OR {0})";
constexpr const char* kIsApplicationRole = "shobj_description(oid, 'pg_authid') LIKE 'pgdba application %'";

}  // namespace

Result<std::string> read_password_statements(Job& job, const std::vector<std::string>& other_roles) {
  std::vector<std::string> names;
  names.reserve(other_roles.size());
  for (const std::string& role : other_roles) names.push_back(net::quote_literal(role));
  const std::string sql =
      fmt::format(kPasswordStatements, kIsApplicationRole, join(names, ", "), net::quote_literal(kIsApplicationRole));
  std::vector<pg::HostPort> servers = {job.socket()};
  for (const jobs::OtherMember& other : job.member.others) {
    if (const auto address = pg::parse_conn_url(other.conn_url)) servers.push_back(*address);
  }
  for (const pg::HostPort& server : servers) {
    // A standby may not have the newest password yet.
    if (const auto rows = job.ask(server, sql, 5s); rows && rows->boolean(0, "standby") == false)
      return std::string(rows->text(0, "statements").value_or(""));
  }
  return fail(Errc::unavailable, "no primary accepts connections");
}

}  // namespace pgdba::backup
