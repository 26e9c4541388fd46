#include "pg/sql/logical_streams.h"

#include <fmt/format.h>

#include <csignal>
#include <utility>

#include "base/postgres_versions.h"
#include "wire/logical_stream_lock.h"

namespace pgdba::pg {

namespace {

constexpr Duration kConsumerConfirms = 200ms;

}  // namespace

Task<Result<std::set<std::string>>> find_direct_consumers(net::PgConnection& db, BootTime deadline) {
  std::string sql = fmt::format(
      "SELECT slot_name FROM pg_replication_slots s JOIN pg_stat_replication r ON r.pid = s.active_pid"
      " WHERE slot_type = 'logical' AND NOT EXISTS (SELECT FROM pg_locks l WHERE l.pid = r.pid"
      " AND locktype = 'advisory' AND classid = {} AND objid = {} AND objsubid = 2)",
      wire::kLogicalStreamLockClass, wire::kLogicalStreamLockObject);
  if (pg_has(db.server_version() / 10000, PgFeature::failover_slots))
    sql += " AND NOT (failover AND current_setting('synchronized_standby_slots') <> '')";
  const auto rows = co_await db.query(std::move(sql), {}, deadline);
  if (!rows) co_return std::unexpected(rows.error());
  std::set<std::string> names;
  for (size_t row = 0; row < rows->size(); ++row) names.emplace(rows->text(row, 0).value_or(""));
  co_return names;
}

Task<LogicalSenders> find_logical_senders(Server& server, BootTime deadline) {
  LogicalSenders senders;
  const auto rows = co_await server.query(
      "SELECT pid FROM pg_stat_activity WHERE backend_type = 'walsender' AND datid IS NOT NULL", {}, deadline);
  for (size_t row = 0; rows && row < rows->size(); ++row) {
    auto process = net::ProcessWatch::open(server.loop(), static_cast<pid_t>(rows->integer(row, "pid").value_or(0)));
    if (process) senders.push_back(std::move(*process));
  }
  co_return senders;
}

// The signal is repeated, because a sender can block while it reports its termination to a stalled consumer.
Task<void> end_logical_senders(net::Loop& loop, LogicalSenders senders) {
  while (!senders.empty()) {
    co_await loop.sleep_for(kConsumerConfirms);
    std::erase_if(senders, [](const auto& sender) { return !sender->alive() || !sender->signal(SIGTERM); });
  }
}

}  // namespace pgdba::pg
