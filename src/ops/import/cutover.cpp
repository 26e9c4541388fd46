// `pgdba import cutover`, `status` and `abort`.
#include <fmt/format.h>

#include "ops/import/checks.h"
#include "ops/import/comparison.h"
#include "ops/import/copy_progress.h"
#include "ops/import/decision.h"
#include "ops/import/direct_copy.h"
#include "ops/import/new_database.h"
#include "ops/import/replication.h"
#include "ops/import/source_schema.h"
#include "ops/import/write_access.h"

namespace pgdba::ops::imports {

namespace {

class Cutover {
 public:
  explicit Cutover(ImportRun& run) : run_(run) {}
  Outcome<void> perform();

 private:
  Outcome<void> check();
  Result<void> prepare();
  Result<void> await_small_lag();
  Result<void> finish_in_pause();

  ImportRun& run_;
  std::vector<SourceTable> tables_;
  std::vector<KeyRange> unmatched_;
  std::optional<SequenceCopier> sequences_;
};

Outcome<void> Cutover::check() {
  Checklist checks;
  ImportStatus slot;
  const auto ran = read_slot_state(run_, slot).and_then([&] { return require_unchanged_schema(run_); }).and_then([&] {
    return check_pause(run_, {}, checks);
  });
  if (!ran) return give_up(Exit::refused, ran.error().text, run_.command("status"));
  return checks.report(run_.progress);
}

Result<void> Cutover::await_small_lag() {
  for (int attempt = 0; attempt < 10; ++attempt) {
    const BootTime began = run_.context.loop.now();
    if (auto done = catch_up(run_, run_.timeout()); !done || run_.context.loop.now() < began + 200ms) return done;
  }
  run_.progress.warn("the subscription barely keeps up with the source, which prolongs the pause");
  return {};
}

Result<void> Cutover::prepare() {
  auto tables = run_.connect_target(run_.options.jobs)
                    .and_then([&] { return enable_subscription(run_); })
                    .and_then([&] { return catch_up(run_, run_.timeout()); })
                    .and_then([&] { return read_tables(run_.source); });
  if (!tables) return std::unexpected(tables.error());
  tables_ = std::move(*tables);
  auto unmatched = compare_while_running(run_, tables_);
  if (!unmatched) return std::unexpected(unmatched.error());
  unmatched_ = std::move(*unmatched);
  run_.progress.phase(fmt::format("compared the contents; {} busy key ranges remain for the pause", unmatched_.size()));
  auto names = read_sequences(run_.source);
  if (!names) return std::unexpected(names.error());
  sequences_.emplace(run_, std::move(*names));
  return sequences_->copy().and_then([&] { return refresh_materialized_views(run_); }).and_then([&] {
    return await_small_lag();
  });
}

// Once the subscription is disabled, any further write stays in the slot, where it is found later.
Result<void> Cutover::finish_in_pause() {
  auto stopped = catch_up(run_, kDataTimeout).and_then([&] { return disable_subscription(run_); });
  if (!stopped) return stopped;
  // The digest comes first, so that it cannot include a write that the copy lacks.
  auto digest = read_unpublished_digest(run_, tables_);
  if (!digest) return std::unexpected(digest.error());
  run_.record.unpublished_digest = std::move(*digest);
  for (const SourceTable& table : tables_) {
    if (table.published) continue;
    if (auto done = copy_table(run_, table); !done) return done;
    unmatched_.push_back({.table = &table});
  }
  return sequences_->copy().and_then([&] { return require_unchanged_schema(run_); }).and_then([&] {
    return require_equal(run_, unmatched_);
  });
}

Outcome<void> Cutover::perform() {
  const auto failed = [&](const Error& error) { return std::unexpected(as_failure(error, run_.command("status"))); };
  if (auto done = run_.connect_source(std::max(run_.options.jobs, 2)); !done) return failed(done.error());
  if (run_.record.source_paused && !run_.progress.dry_run()) {
    if (auto done = resume_source(run_).and_then([&] { return run_.save(); }); !done) return failed(done.error());
  }
  if (auto passed = check(); !passed || run_.progress.dry_run()) return passed;
  auto confirmed = run_.progress.confirm(fmt::format(
      "The source of {} will become read-only, and its sessions will be terminated. Continue?", run_.record.app));
  if (!confirmed) return confirmed;
  if (auto done = prepare(); !done) return failed(done.error());
  return switch_over(run_, from_seconds(run_.options.max_pause_s), [&] { return finish_in_pause(); });
}

Result<void> inspect_running_import(ImportRun& run, ImportStatus& status) {
  const auto tables = run.connect_source().and_then([&] { return read_tables(run.source); });
  if (!tables) return std::unexpected(tables.error());
  const auto changes =
      run.connect_target().and_then([&] { return read_copy_progress(run, *tables, status); }).and_then([&] {
        return schema_changes(run);
      });
  if (!changes) return std::unexpected(changes.error());
  if (!changes->empty()) status.problems.push_back("the schema of the source has changed: " + summarize(*changes));
  return read_slot_state(run, status);
}

Result<void> inspect_decided_import(ImportRun& run, ImportStatus& status) {
  ImportStatus slot;
  return run.connect_source().and_then([&] { return read_slot_state(run, slot); }).transform([&] {
    status.retained_wal_bytes = slot.retained_wal_bytes;
  });
}

}  // namespace

}  // namespace pgdba::ops::imports

namespace pgdba::ops {

Outcome<ImportStatus> import_cutover(Context& context, const ImportOptions& options) {
  imports::ImportRun run(context, options);
  if (auto opened = run.open_existing(true); !opened) return std::unexpected(opened.error());
  if (run.record.phase == imports::Phase::replicating) {
    if (auto done = imports::Cutover(run).perform(); !done) return std::unexpected(done.error());
  } else if (!run.record.decided()) {
    const ImportStatus status = status_of_record(run);
    return give_up(Exit::refused, fmt::format("the import of {} is still {}", status.app, status.phase), status.next);
  } else if (context.progress.dry_run()) {
    context.progress.plan("would complete the cutover, which is already decided\n");
  }
  return context.progress.dry_run() ? status_of_record(run) : complete_import(run);
}

Outcome<ImportStatus> import_status(Context& context, const ImportOptions& options) {
  using imports::Phase;
  imports::ImportRun run(context, options);
  if (auto opened = run.open_existing(false); !opened) return std::unexpected(opened.error());
  ImportStatus status = status_of_record(run);
  const Phase phase = run.record.phase;
  Result<void> inspected;
  if (phase == Phase::copying || phase == Phase::replicating) inspected = imports::inspect_running_import(run, status);
  if ((phase == Phase::decided || phase == Phase::opened) && run.record.method == imports::Method::online)
    inspected = imports::inspect_decided_import(run, status);
  if (!inspected) status.problems.push_back(inspected.error().text);
  if (run.record.source_paused && phase <= Phase::decided)
    status.problems.emplace_back("writes are paused: neither the source nor the new database accepts them");
  return status;
}

Done import_abort(Context& context, const ImportOptions& options) {
  imports::ImportRun run(context, options);
  if (auto opened = run.open_existing(true); !opened) return std::unexpected(opened.error());
  const imports::Record& record = run.record;
  if (record.decided())
    return give_up(
        Exit::refused,
        fmt::format("the cutover of {} is decided, so the new database may have writes that the source lacks",
                    record.app),
        status_of_record(run).next);
  if (context.progress.dry_run()) {
    context.progress.plan(fmt::format("would drop database {} and these roles: {}\n", record.app,
                                      imports::summarize(record.created_roles)));
    return Exit::done;
  }
  const auto confirmed = context.progress.confirm(fmt::format("Drop the copy of {} in the cluster?", record.app));
  if (!confirmed) return std::unexpected(confirmed.error());
  if (auto done = undo_import(run, !options.force); !done)
    return give_up(Exit::partly, "the import is not removed completely: " + done.error().text,
                   run.command("abort") + "   (with --force if the source no longer exists)");
  if (options.force && record.method != imports::Method::file)
    context.progress.warn(
        fmt::format("the source was not contacted: it may be read-only, and have the publication {} and "
                    "replication slots that retain WAL",
                    record.id));
  context.progress.phase("removed the import of " + record.app);
  return Exit::done;
}

}  // namespace pgdba::ops
