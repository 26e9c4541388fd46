#include "upgrade/main.h"

#include "upgrade/jobs.h"

namespace pgdba::upgrade {

namespace {

// After an abort, the agent removes the workspace while the command may already be running again.
template <Answer (*Run)(Job&), int WaitSeconds = 300>
Answer with_workspace_lock(Job& job) {
  const auto lock = job.turn("upgrade", std::chrono::seconds(WaitSeconds));
  return lock ? Run(job) : std::unexpected(lock.error());
}

// That removal has no upgrade record. With one, clients are waiting.
Answer undo_or_remove_job(Job& job) {
  return job.order.text("id").empty() ? with_workspace_lock<undo_job, 1>(job) : undo_job(job);
}

}  // namespace

int job_main() {
  return backup::run_job({{"check", with_workspace_lock<check_job>},
                          {"prepare", with_workspace_lock<prepare_job>},
                          {"convert", convert_job},
                          {"link", link_job},
                          {"undo", undo_or_remove_job},
                          {"install", install_job},
                          {"clean", clean_job},
                          {"analyze", analyze_job},
                          {"drop_stanza", drop_stanza_job},
                          {"rehearse", rehearse_job},
                          {"save_passwords", save_passwords_job},
                          {"restore_passwords", restore_passwords_job}});
}

}  // namespace pgdba::upgrade
