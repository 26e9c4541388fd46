#include "ops/import/decision.h"

#include <fmt/format.h>

#include <thread>

#include "base/human.h"
#include "base/text.h"
#include "ops/import/comparison.h"
#include "ops/import/copy_progress.h"
#include "ops/import/dump_programs.h"
#include "ops/import/new_database.h"
#include "ops/import/replication.h"
#include "ops/import/source_schema.h"
#include "ops/import/write_access.h"
#include "os/files.h"

namespace pgdba::ops::imports {

namespace {

void limit_connections(ImportRun& run, std::optional<BootTime> deadline) {
  for (Database* database : {&run.source, &run.target, &run.cluster}) database->set_deadline(deadline);
}

// The source comes first, so that the application need not wait for a failover of the cluster.
Failure end_pause(ImportRun& run, const Error& cause) {
  run.source.close();  // a transaction may be open
  run.target.close();
  auto resumed = run.connect_source().and_then([&] { return resume_source(run); });
  if (!resumed && run.record.source_paused)
    resumed = run.retry([&] { return run.connect_source().and_then([&] { return resume_source(run); }); });
  const bool online = run.record.method == Method::online;
  const std::string again = online ? run.command("cutover") : "the same command";
  if (run.record.source_paused)
    return {Exit::partly, fmt::format("{}; the source may still be read-only: {}", cause.text, resumed.error().text),
            fmt::format("{}   or   {}", again, run.command("abort"))};
  const auto saved = run.retry([&] {
    run.record.source_paused = false;
    return run.save().and_then([&] {
      return online ? run.connect_target().and_then([&] { return enable_subscription(run); }) : Result<void>();
    });
  });
  if (!saved) run.progress.warn("replication may be stopped until the next cutover: " + saved.error().text);
  return as_failure({cause.code, cause.text + "; the application remains on the source"}, again);
}

// If the commit's outcome is unknown, the record on the current primary decides. Writing it again waits for the
// standbys, so that a failover cannot change the answer.
Result<void> store_decision(ImportRun& run) {
  if (run.enter(Phase::decided)) return {};
  run.cluster.close();
  return run.retry([&] { return run.save(); });
}

Result<void> open_and_record(ImportRun& run, std::optional<BootTime> paused_at) {
  if (run.record.phase != Phase::decided) return {};
  return open_database(run).and_then([&] {
    if (paused_at) run.record.pause_ms = (run.context.loop.now() - *paused_at) / 1ms;
    return run.enter(Phase::opened);
  });
}

Result<void> find_late_writes(ImportRun& run) {
  const auto has_slot = run.source.value("SELECT 1 FROM pg_replication_slots WHERE " + own_slots_condition(run.record));
  if (!has_slot) return std::unexpected(has_slot.error());
  if (has_slot->empty()) {
    run.record.late_writes = {"unknown, because the replication slot was dropped"};
    return {};
  }
  auto late = tables_changed_in_slot(run);
  if (!late) return std::unexpected(late.error());
  const auto changes = schema_changes(run);
  if (!changes) return std::unexpected(changes.error());
  late->append_range(*changes);
  const auto digest =
      read_tables(run.source).and_then([&](const auto& tables) { return read_unpublished_digest(run, tables); });
  if (!digest) return std::unexpected(digest.error());
  if (*digest != run.record.unpublished_digest) late->emplace_back("a table that was copied during the pause");
  run.record.late_writes = std::move(*late);
  return {};
}

// The result of the observation is stored before the slot is dropped, so that a repeated command reports it too. The
// subscription goes last, because it has the source's password.
Result<void> observe_and_clean_up(ImportRun& run) {
  if (auto connected = run.connect_source(); !connected) return connected;
  if (run.record.phase == Phase::opened) {
    if (auto done = find_late_writes(run).and_then([&] { return run.enter(Phase::observed); }); !done) return done;
  }
  return remove_from_source(run).and_then([&] { return drop_subscription(run); });
}

}  // namespace

Result<std::string> read_unpublished_digest(ImportRun& run, const std::vector<SourceTable>& tables) {
  std::vector<KeyRange> ranges;
  for (const SourceTable& table : tables) {
    if (!table.published) ranges.push_back({.table = &table});
  }
  return read_checksums(run.source, ranges).transform([](const auto& sums) { return join(sums, "; "); });
}

Outcome<void> switch_over(ImportRun& run, Duration max_pause, const std::function<Result<void>()>& work) {
  const InterruptGuard guard;
  run.progress.phase("making the source read-only");
  const BootTime paused_at = run.context.loop.now();
  limit_connections(run, paused_at + max_pause);
  auto verified = pause_source(run).and_then(work).and_then(InterruptGuard::check);
  limit_connections(run, std::nullopt);
  InterruptGuard::disarm();
  if (!verified && run.context.loop.now() >= paused_at + max_pause)
    verified = std::unexpected(std::move(verified.error()).context("the write pause exceeded --max-pause"));
  if (!verified) return std::unexpected(end_pause(run, verified.error()));
  if (auto stored = store_decision(run); !stored)
    return give_up(Exit::partly,
                   "the source is read-only, and it is unknown whether the cluster has stored the decision: " +
                       stored.error().text,
                   run.command("cutover"));
  if (!run.record.decided())
    return std::unexpected(
        end_pause(run, {Errc::unavailable, "the cluster lost its primary before the decision was stored"}));
  if (auto opened = run.retry([&] { return open_and_record(run, paused_at); }); !opened)
    return give_up(Exit::partly, "the cutover is decided, but the new database is not open yet: " + opened.error().text,
                   run.command("cutover"));
  run.progress.phase(fmt::format("the new database accepts writes, after a pause of {}",
                                 human_seconds(static_cast<double>(run.record.pause_ms.value_or(0)) / 1000)));
  return {};
}

Outcome<ImportStatus> complete_import(ImportRun& run) {
  const auto incomplete = [&](const Error& error) {
    return give_up(Exit::partly, "the new database is the valid one, but the import is not complete: " + error.text,
                   run.command("cutover"));
  };
  // A decision that a killed command left behind may not have reached a standby yet.
  const auto opened =
      run.retry([&] { return run.save().and_then([&] { return open_and_record(run, std::nullopt); }); });
  if (!opened) return incomplete(opened.error());
  const bool online = run.record.method == Method::online;
  if (online && run.record.phase == Phase::opened) {
    run.progress.say(fmt::format("watching the source for late writes for {}", human_seconds(run.options.observe_s)));
    std::this_thread::sleep_for(from_seconds(run.options.observe_s));
  }
  const auto finished = run.retry([&]() -> Result<void> {
    if (run.record.phase == Phase::done) return {};
    return (online ? observe_and_clean_up(run) : os::remove_tree(work_directory(run.record))).and_then([&] {
      return run.enter(Phase::done, save_catalog_sql(run.record, "{}"));
    });
  });
  if (!finished) return incomplete(finished.error());
  if (!run.record.late_writes.empty())
    return give_up(Exit::partly,
                   "the source was written after the cutover, and the new database lacks these changes: " +
                       summarize(run.record.late_writes),
                   "stop the client that overrides read-only mode, and copy its changes manually");
  const auto locked_out =
      run.cluster.value("SELECT 1 FROM pg_authid WHERE rolpassword IS NULL AND rolcanlogin AND rolname = " +
                        net::quote_literal(run.record.app));
  ImportStatus status = status_of_record(run);
  if (locked_out == "1")
    status.next = fmt::format("pgdba app rotate {}   (sets the owner's first password)", run.record.app);
  return status;
}

Result<void> undo_import(ImportRun& run, bool with_source) {
  run.target.close();
  run.source.close();
  const bool online = run.record.method == Method::online;
  const auto restore_source = [&]() -> Result<void> {
    if (!with_source || (!online && !run.record.source_paused)) return {};
    return run.connect_source()
        .and_then([&] { return resume_source(run); })
        .and_then([&] { return run.save(); })
        .and_then([&] { return online ? remove_from_source(run) : Result<void>(); });
  };
  return run.enter(Phase::aborting)
      .and_then([&] { return disable_subscription(run); })
      .and_then(restore_source)
      .and_then([&] { return drop_subscription(run); })
      .and_then([&] { return os::remove_tree(work_directory(run.record)); })
      .and_then([&] { return drop_database_and_roles(run); });
}

}  // namespace pgdba::ops::imports
