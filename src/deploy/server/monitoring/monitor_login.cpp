#include "deploy/server/monitoring/monitor_login.h"

#include <fmt/format.h>

#include "base/text.h"
#include "deploy/admin_session.h"
#include "deploy/common/secrets.h"
#include "deploy/config/monitoring.h"
#include "deploy/server/servers.h"
#include "net/password.h"
#include "os/files.h"
#include "wire/stored_password.h"

namespace pgdba::deploy {

namespace {

Task<Result<net::Rows>> read_monitor_login(net::Loop& loop, NodeFile node, std::string address) {
  const BootTime deadline = loop.after(5s);
  net::PgConnection db(loop);
  const auto open = co_await db.connect(with_admin_settings(superuser_at(node, address, kPostgresPort)), deadline);
  if (!open) co_return std::unexpected(open.error());
  const std::string sql = fmt::format(
      "SELECT {} AS address, NOT pg_is_in_recovery() AS is_primary, pg_read_file({}, 0, 4096, true) AS password,"
      " current_setting('pgdba.ha_config', true) LIKE '% upstream=remote %' AS is_standby_leader,"
      " (SELECT rolpassword FROM pg_authid WHERE rolname = '{}') AS verifier",
      net::quote_literal(address), net::quote_literal(monitor_password_file(node)), kMonitorUser);
  co_return co_await db.query(sql, {}, deadline);
}

}  // namespace

std::string monitor_password_file(const NodeFile& node) {
  return node.in_directory("secrets/monitor");
}

Task<Result<MonitorLogin>> find_monitor_login(net::Loop& loop, NodeFile node) {
  std::vector<Task<Result<net::Rows>>> queries;
  for (const Server& server : node.servers) {
    if (server.has_data()) queries.push_back(read_monitor_login(loop, node, server.address));
  }
  const auto results = co_await net::all(loop, std::move(queries));
  MonitorLogin out;
  std::string verifier, problem;
  std::vector<Secret> candidates;
  candidates.emplace_back(std::string(trim(os::read_prefix(monitor_password_file(node), 4096))));
  for (const auto& rows : results) {
    if (!rows) {
      problem = ": " + rows.error().text;
      continue;
    }
    candidates.emplace_back(std::string(trim(rows->text(0, "password").value_or(""))));
    if (rows->boolean(0, "is_primary") != true && rows->boolean(0, "is_standby_leader") != true) continue;
    out.standby = rows->boolean(0, "is_primary") != true;
    out.primary = rows->text(0, "address").value_or("");
    verifier = rows->text(0, "verifier").value_or("");
  }
  if (out.primary.empty()) co_return fail(Errc::unavailable, "could not connect to the primary" + problem);
  out.has_password = !verifier.empty();
  for (const Secret& password : candidates) {
    if (!out.password && !password.empty() && wire::password_matches(verifier, kMonitorUser, password))
      out.password = password;
  }
  if (out.standby && !out.password) {
    co_return fail(Errc::denied, fmt::format("a standby cluster cannot set the password of role {}: enable monitoring "
                                             "on the primary site, then copy its file secrets/monitor to {}",
                                             kMonitorUser, monitor_password_file(node)));
  }
  co_return out;
}

Result<void> store_monitor_password(const NodeFile& node, const Secret& password) {
  const std::string path = monitor_password_file(node), text = password.reveal() + "\n";
  return os::read_prefix(path, 4096) == text ? Result<void>() : os::write_atomic(path, text);
}

Result<void> ensure_monitor_login(net::Loop& loop, const NodeFile& node, const MonitorLogin& login) {
  const auto password = login.password ? Result<Secret>(*login.password) : generate_secret();
  if (!password) return std::unexpected(password.error());
  if (login.standby) return store_monitor_password(node, *password);
  std::string sql = fmt::format(
      "DO $$BEGIN IF to_regrole('{0}') IS NULL THEN CREATE ROLE {0}; END IF; END$$;"
      "GRANT pg_monitor TO {0}; GRANT CONNECT ON DATABASE postgres TO {0}; ALTER ROLE {0} LOGIN",
      kMonitorUser);
  if (!login.password) {
    const auto verifier = net::scram_verifier(*password, kMonitorUser);
    if (!verifier) return std::unexpected(verifier.error());
    sql += " PASSWORD " + net::quote_literal(*verifier);
  }
  AdminSession session(loop, 30s);
  return session.connect(superuser_at(node, login.primary, kPostgresPort))
      .and_then([&] { return store_monitor_password(node, *password); })
      .and_then([&] { return session.execute(sql); });
}

}  // namespace pgdba::deploy
