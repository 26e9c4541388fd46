#include "ops/app/app_login.h"

#include <fmt/format.h>

#include "net/pq_url.h"

namespace pgdba::ops {

namespace {

Result<void> try_app_login(net::Loop& loop, net::PgTarget target, const std::string& database, const AppLogin& login) {
  target.user = login.role;
  target.password = login.password;
  target.dbname = database;
  net::PgConnection connection(loop);
  const BootTime deadline = loop.after(5s);
  const auto rows =
      net::run_blocking(loop, connection.connect(std::move(target), deadline), deadline + 100ms).and_then([&] {
        return net::run_blocking(
            loop, connection.query("SELECT session_user AS role, pg_catalog.current_database() AS db", {}, deadline),
            deadline + 100ms);
      });
  if (!rows) return std::unexpected(rows.error());
  if (rows->text(0, "role") != login.role || rows->text(0, "db") != database)
    return fail(Errc::conflict,
                fmt::format("the pooler's [databases] section maps {} to another database or role", database));
  return {};
}

bool rejected_by_access_rules(const Result<void>& login) {
  return !login && login.error().text.find("pg_hba.conf") != std::string::npos;
}

}  // namespace

Outcome<void> verify_app_login(Context& context, const std::vector<net::PgTarget>& poolers,
                               const net::PgTarget& primary, const AppOptions& options, const AppLogin& login) {
  const Wait wait(context.loop.after(from_seconds(options.timeout_s)), 250ms);
  Result<void> result;
  for (size_t attempt = 0;; ++attempt) {
    result =
        try_app_login(context.loop, poolers.empty() ? primary : poolers[attempt % poolers.size()], options.name, login);
    if (result || rejected_by_access_rules(result) || result.error().code == Errc::conflict || !wait.more()) break;
  }
  if (result) {
    do {
      result = net::log_in_with_url(login.url, login.password);
      if (!result) wait.sleep();
    } while (!result && !wait.expired());
    if (!result)
      return give_up(
          Exit::partly,
          fmt::format("the password is set, but the URL of {} does not work: {}", login.role, result.error().text),
          "pgdba status");
    context.progress.phase(
        fmt::format("{} logged in {}", login.role,
                    poolers.empty() ? "on the primary; no pooler is registered" : "through the pooler"));
    return {};
  }
  const std::string text = fmt::format("the password is set, but the login of {} could not be verified: {}", login.role,
                                       result.error().text);
  if (!rejected_by_access_rules(result)) return give_up(Exit::partly, text, "pgdba status");
  // From a pooler's address, PostgreSQL admits the roles that the rules allow from any address.
  if (!poolers.empty() && try_app_login(context.loop, primary, options.name, login))
    return give_up(Exit::partly,
                   text + ". PostgreSQL accepts the password, and the access rules admit the role from other addresses",
                   fmt::format("psql '{}'   (on the application's host)", login.url));
  return give_up(Exit::partly, text,
                 fmt::format("pgdba cluster config set --file FILE   with this rule added to postgresql.pg_hba: {} {} "
                             "{} ADDRESS/MASK scram-sha-256",
                             primary.sslrootcert.empty() ? "host" : "hostssl", options.name, login.role));
}

}  // namespace pgdba::ops
