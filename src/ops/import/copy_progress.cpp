#include "ops/import/copy_progress.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>

#include "base/human.h"
#include "ops/import/new_database.h"
#include "ops/import/replication.h"
#include "ops/import/source_schema.h"

namespace pgdba::ops::imports {

namespace {

constexpr Duration kCopyReportInterval = 5s;

class CopyMonitor {
 public:
  explicit CopyMonitor(ImportRun& run) : run_(run) {}

  // Can be called again after a failure.
  Result<void> follow();

 private:
  Result<void> inspect(const ImportStatus& status);
  Result<void> restart_tables_without_slot();

  ImportRun& run_;
  std::vector<SourceTable> tables_;
  std::vector<std::string> without_slot_;
  std::vector<std::string> problems_;                 // that two polls in a row have shown since the last report
  std::optional<std::pair<BootTime, double>> first_;  // the first share that was observed, for the estimate
};

// Each table costs a fixed time besides its data, counted as this many bytes.
double share_copied(const ImportStatus& status) {
  constexpr int64_t kBytesPerTable = 1 << 20;
  return static_cast<double>(*status.copied_bytes + *status.copied_tables * kBytesPerTable) /
         static_cast<double>(*status.bytes + *status.tables * kBytesPerTable);
}

// A worker drops its slot before it commits the end of its table's copy. After a failover between the two, or a crash
// of the source that loses a new slot, PostgreSQL would look for that slot forever.
Result<void> CopyMonitor::restart_tables_without_slot() {
  const auto slots = run_.source.column("SELECT slot_name FROM pg_replication_slots");
  if (!slots) return std::unexpected(slots.error());
  const auto tables = run_.target.column(fmt::format(
      "SELECT srrelid::regclass FROM pg_subscription_rel WHERE srsubstate = 'f' AND format({}, srrelid) <> ALL({})",
      net::quote_literal(run_.record.sync_slot_format), text_array(*slots)));
  if (!tables) return std::unexpected(tables.error());
  for (const std::string& table : *tables) {
    if (!std::ranges::contains(without_slot_, table)) continue;
    run_.progress.warn(fmt::format("the slot of {} was lost, so the table is copied again", table));
    without_slot_.clear();
    return copy_table_again(run_, table);
  }
  without_slot_ = *tables;
  return {};
}

Result<void> CopyMonitor::inspect(const ImportStatus& status) {
  ImportStatus slot;
  auto healthy = read_slot_state(run_, slot).and_then([&] { return require_unchanged_schema(run_); }).and_then([&] {
    return restart_tables_without_slot();
  });
  if (!healthy) return healthy;
  for (const std::string& problem : std::exchange(problems_, {})) run_.progress.warn(problem);
  const double share = share_copied(status), gained = share - first_->second;
  const double elapsed = std::chrono::duration<double>(run_.context.loop.now() - first_->first).count();
  run_.progress.say(fmt::format(
      "copied {} of {} tables, {} of {}{}; the source retains {} of WAL", *status.copied_tables, *status.tables,
      human_bytes(static_cast<uint64_t>(*status.copied_bytes)), human_bytes(static_cast<uint64_t>(*status.bytes)),
      gained > 0 ? ", about " + human_seconds((1 - share) * elapsed / gained) + " left" : "",
      human_bytes(static_cast<uint64_t>(slot.retained_wal_bytes.value_or(0)))));
  return {};
}

Result<void> CopyMonitor::follow() {
  const auto ready = run_.connect_source()
                         .and_then([&] { return run_.connect_target(run_.options.jobs); })
                         .and_then([&] { return enable_subscription(run_); })
                         .and_then([&] { return read_tables(run_.source); });
  if (!ready) return std::unexpected(ready.error());
  tables_ = *ready;
  BootTime inspected = run_.context.loop.now();
  double previous = -1;
  std::vector<std::string> previous_problems;
  for (const Wait wait(BootTime::max(), 50ms, 1s);; wait.sleep()) {
    ImportStatus status;
    if (auto read = read_copy_progress(run_, tables_, status); !read) return read;
    if (status.copied_tables == status.tables) return {};
    if (std::exchange(previous_problems, status.problems) == status.problems && !status.problems.empty())
      problems_ = status.problems;
    const double share = share_copied(status);
    if (!first_) first_.emplace(run_.context.loop.now(), share);
    if (const double before = std::exchange(previous, share); before >= 0 && share > before) run_.note_progress();
    if (run_.stalled())
      return fail(Errc::timeout, fmt::format("the copy has made no progress for {}; the reason is in `pgdba logs`, "
                                             "unless it waits for a long transaction on the source",
                                             human_seconds(run_.options.timeout_s)));
    if (run_.context.loop.now() < inspected + kCopyReportInterval) continue;
    if (auto healthy = inspect(status); !healthy) return healthy;
    inspected = run_.context.loop.now();
  }
}

}  // namespace

ImportStatus status_of_record(const ImportRun& run) {
  const Record& record = run.record;
  ImportStatus out;
  out.app = record.app;
  out.source = record.source;
  out.phase = phase_name(record.phase);
  out.pause_ms = record.pause_ms;
  out.source_read_only = record.source_paused;
  if (!record.late_writes.empty())
    out.problems.push_back("the source was written after the cutover: " + summarize(record.late_writes));
  if (record.phase == Phase::done) {
    out.next = "pgdba app url " + record.app;
  } else if (record.phase == Phase::preparing) {
    out.next = run.command("abort") + "   (unless the command that started the import is still running)";
  } else if (record.phase == Phase::aborting) {
    out.next = run.command("abort");
  } else {
    out.next = run.command(record.phase == Phase::copying ? "start" : "cutover");
  }
  return out;
}

Result<void> read_copy_progress(ImportRun& run, const std::vector<SourceTable>& tables, ImportStatus& status) {
  const auto rows = run.target.query(
      "SELECT srrelid::regclass AS name, srsubstate = 'r' AS ready, "
      "srsubstate = 'd' AND srrelid NOT IN (SELECT relid FROM pg_stat_subscription WHERE relid > 0) AS failed, "
      "CASE WHEN srsubstate <> 'r' THEN pg_table_size(srrelid) END AS bytes "
      "FROM pg_subscription_rel WHERE srsubstate <> 'i'");
  if (!rows) return std::unexpected(rows.error());
  std::map<std::string, size_t> started;
  std::vector<std::string> failed;
  for (size_t i = 0; i < rows->size(); ++i) {
    started[cell(*rows, i, "name")] = i;
    if (rows->boolean(i, "failed") == true) failed.push_back(cell(*rows, i, "name"));
  }
  if (!failed.empty())
    status.problems.push_back(fmt::format(
        "the copy of {} has failed and will be repeated; the reason is in `pgdba logs`", summarize(failed)));
  status.tables = status.copied_tables = status.bytes = status.copied_bytes = 0;
  for (const SourceTable& table : tables) {
    if (!table.published) continue;
    *status.tables += 1;
    *status.bytes += table.bytes;
    const auto row = started.find(table.name);
    if (row == started.end()) continue;
    *status.copied_tables += rows->boolean(row->second, "ready") == true ? 1 : 0;
    *status.copied_bytes += std::min(table.bytes, rows->integer(row->second, "bytes").value_or(table.bytes));
  }
  return {};
}

Result<void> read_slot_state(ImportRun& run, ImportStatus& status) {
  const auto rows =
      run.source.query(fmt::format("SELECT pg_current_wal_lsn() - min(restart_lsn) AS retained, bool_or(active) FILTER "
                                   "(WHERE slot_name = '{0}') AS active, "
                                   "pg_current_wal_lsn() - min(confirmed_flush_lsn) FILTER (WHERE slot_name = '{0}' "
                                   "AND wal_status <> 'lost') AS lag "
                                   "FROM pg_replication_slots WHERE {1}",
                                   run.record.id, own_slots_condition(run.record)));
  if (!rows) return std::unexpected(rows.error());
  status.retained_wal_bytes = rows->integer(0, "retained");
  status.lag_bytes = rows->integer(0, "lag");
  if (!status.lag_bytes)
    return fail(Errc::not_found, fmt::format("the source has dropped or invalidated the replication slot, so changes "
                                             "are missing; run `{}` and start again",
                                             run.command("abort")));
  if (rows->boolean(0, "active") != true)
    status.problems.emplace_back(
        "the subscription cannot reach the source or apply a change; the reason is in `pgdba logs`");
  return {};
}

Result<void> complete_copy(ImportRun& run) {
  CopyMonitor monitor(run);
  return run.retry([&] {
    if (auto copied = monitor.follow().and_then([&] { return require_unchanged_schema(run); }); !copied) return copied;
    run.progress.phase("copied the tables");
    const BootTime began = run.context.loop.now();
    auto done = build_deferred_indexes(run)
                    .and_then([&] { return refresh_materialized_views(run); })
                    .and_then([&] { return analyze_database(run); })
                    .and_then([&] { return run.enter(Phase::replicating); });
    // A failover after a long build gets the whole timeout again.
    if (run.context.loop.now() > began + run.timeout()) run.note_progress();
    return done;
  });
}

}  // namespace pgdba::ops::imports
