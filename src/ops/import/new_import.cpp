#include "ops/import/new_import.h"

#include <fmt/format.h>

#include "base/text.h"
#include "deploy/common/secrets.h"
#include "ops/import/decision.h"

namespace pgdba::ops::imports {

Outcome<bool> continue_or_begin(ImportRun& run, Method method, const std::string& source) {
  if (run.exists && run.record.phase == Phase::done) {
    const auto kept =
        run.cluster.value("SELECT 1 FROM pg_database WHERE datname = " + net::quote_literal(run.record.app));
    if (!kept) return std::unexpected(as_failure(kept.error(), run.action->status_command()));
    run.exists = !kept->empty();
  }
  const bool incomplete = run.record.phase == Phase::preparing || run.record.phase == Phase::aborting;
  if (run.exists && !incomplete) {
    if (source.empty() || (source == run.record.source && method == run.record.method)) return true;
    return give_up(Exit::refused, fmt::format("{} has another import, from {}", run.record.app, run.record.source),
                   run.command("status"));
  }
  if (source.empty()) return give_up(Exit::usage, "the URL of the source is missing", run.command("start URL"));
  if (run.exists && run.progress.dry_run())
    return give_up(Exit::refused, "the remains of an interrupted import prevent the checks", run.command("abort"));
  if (run.exists) {
    if (auto undone = undo_import(run); !undone)
      return std::unexpected(as_failure(undone.error(), run.command("abort")));
    run.progress.phase("removed the remains of an interrupted import");
  }
  const auto random = deploy::generate_secret();
  if (!random) return std::unexpected(as_failure(random.error()));
  Record record;
  record.app = run.record.app;
  record.id = "pgdba_import_" + lower(random->reveal().substr(0, 12));
  record.method = method;
  record.source = source;
  run.record = std::move(record);
  return false;
}

Failure abandon_import(ImportRun& run, Failure failure) {
  if (!run.exists) return failure;
  // The stored record shows whether the failed step has taken effect after all.
  run.cluster.close();
  const auto undone = run.retry([&]() -> Result<void> {
    if (run.record.phase != Phase::preparing && run.record.phase != Phase::aborting) return {};
    return undo_import(run);
  });
  if (!undone)
    run.progress.warn(
        fmt::format("could not remove the incomplete import: {}; run: {}", undone.error().text, run.command("abort")));
  return failure;
}

}  // namespace pgdba::ops::imports
