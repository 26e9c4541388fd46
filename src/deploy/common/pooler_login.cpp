#include "deploy/common/pooler_login.h"

#include <fmt/format.h>

#include "deploy/common/secrets.h"
#include "net/password.h"
#include "net/pq.h"
#include "wire/stored_password.h"

namespace pgdba::deploy {

namespace {

Task<Result<void>> compare_and_set(net::Loop& loop, net::PgTarget target, Secret password, BootTime deadline) {
  net::PgConnection db(loop);
  if (auto open = co_await db.connect(std::move(target), deadline); !open) co_return open;
  auto rows = co_await db.query(fmt::format("SELECT rolpassword FROM pg_catalog.pg_authid WHERE rolname = {}",
                                            net::quote_literal(kPoolerUser)),
                                {}, deadline);
  if (!rows) co_return std::unexpected(rows.error());
  if (rows->empty()) co_return fail(Errc::unavailable, fmt::format("role {} does not exist yet", kPoolerUser));
  if (auto stored = rows->text(0, "rolpassword")) {  // a password that an operator has changed is never reset
    if (wire::password_matches(*stored, kPoolerUser, password)) co_return Result<void>{};
    co_return fail(Errc::denied, fmt::format("the password of role {0} was changed in PostgreSQL: pgdba cluster set-password {0}", kPoolerUser));
  }
  auto verifier = net::scram_verifier(password, kPoolerUser);
  if (!verifier) co_return std::unexpected(verifier.error());
  auto set = co_await db.query(fmt::format("ALTER ROLE {} LOGIN PASSWORD {}", net::quote_identifier(kPoolerUser),
                                           net::quote_literal(*verifier)),
                               {}, deadline);
  if (!set) co_return std::unexpected(set.error());
  co_return Result<void>{};
}

}  // namespace

Result<void> ensure_pooler_login(net::Loop& loop, net::PgTarget target, const Secret& password, Duration patience) {
  net::forget_libpq_environment();
  target.application_name = "pgdba_up";
  // The verifier is of no use in a log.
  target.settings = {{"log_statement", "none"}, {"log_min_duration_statement", "-1"}, {"log_min_error_statement", "panic"}};
  BootTime deadline = loop.after(patience);
  return net::run_blocking(loop, compare_and_set(loop, std::move(target), password, deadline), deadline + 100ms);
}

}  // namespace pgdba::deploy
