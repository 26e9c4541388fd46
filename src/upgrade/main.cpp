#include "upgrade/main.h"

#include "upgrade/jobs.h"

namespace pgdba::upgrade {

namespace {

// After an abort, the agent removes the workspace while the command may already be running again.
template <class Reply, class Order>
Result<Reply> with_workspace_lock(Result<Reply> (*run)(Job&, const Order&), Job& job, const Order& order,
                                  Duration timeout = 5min) {
  const auto lock = job.turn("upgrade", timeout);
  if (!lock) return std::unexpected(lock.error());
  return run(job, order);
}

Result<jobs::UpgradeChecked> locked_check_job(Job& job, const jobs::CheckUpgrade& order) {
  return with_workspace_lock(check_job, job, order);
}

Result<jobs::UpgradePrepared> locked_prepare_job(Job& job, const jobs::PrepareUpgrade& order) {
  return with_workspace_lock(prepare_job, job, order);
}

// That removal has no upgrade record. With one, clients are waiting.
Result<void> undo_or_remove_job(Job& job, const jobs::Undo& order) {
  return order.id.empty() ? with_workspace_lock(undo_job, job, order, 1s) : undo_job(job, order);
}

}  // namespace

int job_main() {
  return backup::run_job([](net::Loop& loop, const jobs::Request& request) -> backup::Answer {
    auto inputs = wire::decode<jobs::UpgradeInputs>(request.inputs.value_or(nullptr));
    if (!inputs) return std::unexpected(std::move(inputs.error()).context("inputs"));
    Job job(loop, request.member, std::move(*inputs));
    return backup::dispatch(job, request.order, locked_check_job, locked_prepare_job, drop_stanza_job, convert_job,
                            link_job, undo_or_remove_job, install_job, clean_job, analyze_job, rehearse_job,
                            save_passwords_job, restore_passwords_job);
  });
}

}  // namespace pgdba::upgrade
