// The part of init_db() that replaces initdb when bootstrap.method is set.
#include "net/log.h"
#include "pg/datadir/job_steps.h"
#include "pg/datadir/method_command.h"
#include "pg/datadir/private_recovery.h"

namespace pgdba::pg::jobs {

namespace {

Result<void> forget_source_cluster(const Layout& layout) {
  for (const std::string& path :
       {layout.novote_mark(), layout.timelines_file(), layout.in_data("patroni.dynamic.json")}) {
    if (auto removed = os::remove_durably(path); !removed) return removed;
  }
  // init_db() fills in this marker. Until then, it only keeps the WAL of an abandoned attempt out of the archive.
  return os::write_durably(layout.initdb_mark(), "");
}

}  // namespace

Task<Result<void>> run_bootstrap_method(Server& server, BootstrapMethod method, Progress* progress, BootTime deadline) {
  const Layout layout = server.settings().layout;
  show(progress, "custom bootstrap script");
  log::info("pg", "Running custom bootstrap script: {}", method.name);  // the command can contain a password
  const net::ProcessSpec process = method_process(method.command, method.arguments);
  if (auto ran = co_await run_method(server, "bootstrap method " + method.name, process, true, deadline); !ran)
    co_return ran;

  auto recovery = std::make_shared<RecoverySettings>(method.recovery_conf);
  std::function<Result<void>()> adopt = [layout, recovery,
                                         keep = method.keep_existing_recovery_conf]() -> Result<void> {
    auto restored = take_restored_recovery_settings(layout);
    if (!restored) return std::unexpected(restored.error());
    if (keep) *recovery = merge_recovery_settings(*recovery, std::move(*restored));
    return forget_source_cluster(layout);
  };
  if (auto adopted = co_await server.on_files(adopt); !adopted) co_return adopted;
  show(progress, kBootstrapRecoveryStep);
  log::info("pg", "waiting for end of recovery after bootstrap");
  co_return co_await recover_to_primary(server, *recovery, deadline);
}

}  // namespace pgdba::pg::jobs
