#include "agent/ui/transactions.h"

namespace pgdba::agent::ui {

namespace {

constexpr Duration kCounting = 700ms;  // less than the timeout of the requesting member
constexpr Duration kCountServes = 500ms;
constexpr Duration kUnusedAfter = 5s;

}  // namespace

Task<wire::JsonValue> Transactions::read() {
  if (loop_.now() < next_) co_return newest_;
  const BootTime deadline = loop_.after(kCounting);
  next_ = deadline + kCountServes;
  if (!db_.is_open()) {
    net::PgTarget target = target_();
    // If it fails, so does the query.
    (void)co_await db_.connect(std::move(target), deadline);
  }
  std::string sql = "SELECT pg_catalog.sum(xact_commit + xact_rollback) AS count FROM pg_catalog.pg_stat_database";
  auto rows = co_await db_.query(std::move(sql), {}, deadline);
  next_ = loop_.after(kCountServes);
  newest_ = {};
  if (rows) newest_.set("count", rows->integer(0, "count")).set("at", to_ms(loop_.now().time_since_epoch()));
  co_return newest_;
}

void Transactions::close_if_unused() {
  if (db_.is_open() && loop_.now() > next_ + kUnusedAfter) db_.close();
}

}  // namespace pgdba::agent::ui
