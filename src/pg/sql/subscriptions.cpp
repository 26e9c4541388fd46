#include "pg/sql/subscriptions.h"

#include <fmt/format.h>

#include <string>
#include <utility>

#include "base/postgres_versions.h"

namespace pgdba::pg {

namespace {

// Parallel apply workers have no position, and table synchronization workers have a relation.
std::string subscriptions_query(int major) {
  return fmt::format(
      "SELECT s.oid, s.subname, d.datname, s.subenabled,"
      " lower(s.subsynccommit) IN ('on', 'true', 'yes', '1', 'remote_apply') AS synchronous, w.running, w.lag_ms,"
      " {} AS errors FROM pg_subscription s JOIN pg_database d ON d.oid = s.subdbid,"
      " LATERAL (SELECT count(pid) > 0 AS running,"
      "   max(extract(epoch FROM last_msg_receipt_time - last_msg_send_time) * 1000)::bigint AS lag_ms"
      "   FROM pg_stat_subscription WHERE subid = s.oid AND relid IS NULL) w ORDER BY d.datname, s.subname",
      pg_has(major, PgFeature::subscription_error_counts)
          // The columns differ between versions.
          ? "(SELECT sum(value::bigint) FROM json_each_text(to_json(pg_stat_get_subscription_stats(s.oid)))"
            " WHERE key LIKE '%error_count')"
          : "NULL");
}

Task<Result<void>> synchronize_subscription(Server& server, model::Subscription subscription, BootTime deadline) {
  net::PgTarget target = server.local_target("pgdba");
  target.dbname = subscription.database;
  net::PgConnection db(server.loop());
  if (auto open = co_await db.connect(std::move(target), deadline); !open) co_return open;
  // The server quotes the name, which is in the encoding of this database.
  const auto statement = co_await db.query(
      "SELECT format('SET lock_timeout = 1000; ALTER SUBSCRIPTION %I SET (synchronous_commit = on)', subname)"
      " FROM pg_subscription WHERE oid = $1::oid",
      with(std::to_string(subscription.oid)), deadline);
  if (!statement) co_return std::unexpected(statement.error());
  if (statement->empty()) co_return Result<void>{};
  const auto done = co_await db.query(std::string(statement->text(0, 0).value_or("")), {}, deadline);
  if (!done) co_return std::unexpected(done.error());
  co_return Result<void>{};
}

}  // namespace

Task<Result<std::vector<model::Subscription>>> read_subscriptions(net::PgConnection& db, BootTime deadline) {
  const auto rows = co_await db.query(subscriptions_query(db.server_version() / 10000), {}, deadline);
  if (!rows) co_return std::unexpected(rows.error());
  std::vector<model::Subscription> out;
  for (size_t row = 0; row < rows->size(); ++row) {
    model::Subscription& each = out.emplace_back();
    each.oid = static_cast<uint32_t>(rows->integer(row, "oid").value_or(0));
    each.name = rows->text(row, "subname").value_or("");
    each.database = rows->text(row, "datname").value_or("");
    each.enabled = rows->boolean(row, "subenabled").value_or(false);
    each.synchronous = rows->boolean(row, "synchronous").value_or(false);
    each.running = rows->boolean(row, "running").value_or(false);
    if (const auto lag = rows->integer(row, "lag_ms")) each.lag_ms = *lag > 0 ? *lag : 0;
    each.errors = rows->integer(row, "errors");
  }
  co_return out;
}

Task<Result<void>> synchronize_subscriptions(Server& server, std::vector<model::Subscription> subscriptions,
                                             BootTime deadline) {
  Result<void> outcome;
  for (const model::Subscription& each : subscriptions) {
    if (auto done = co_await synchronize_subscription(server, each, deadline); !done)
      outcome = std::unexpected(std::move(done.error()).context("while altering the subscription " + each.name));
  }
  co_return outcome;
}

}  // namespace pgdba::pg
