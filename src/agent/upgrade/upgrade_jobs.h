// Performs the local work of a major upgrade: on the server itself, or in a process of src/upgrade/.
#pragma once

#include "agent/backup_jobs.h"
#include "ha/upgrade.h"

namespace pgdba::agent {

class UpgradeJobs {
 public:
  UpgradeJobs(net::Loop& loop, const rest::Node& node, LocalPg& local) : loop_(loop), node_(node), local_(local) {}

  // Canceling it kills its process.
  Task<ha::UpgradeJobResult> run(ha::UpgradeJob job, model::Upgrade record);
  Result<std::shared_ptr<BackupJob>> start_process(wire::JsonValue order);

 private:
  Task<Result<void>> run_process(const char* name, const model::Upgrade& record, Duration timeout = 24h);
  [[nodiscard]] Result<pg::FileInputs> inputs_after_rollback(const std::string& undo_patch) const;
  Task<Result<void>> verify_primary();
  Task<void> await_replay(Lsn checkpoint);
  Task<ha::UpgradeJobResult> stop(model::ControlState clean_state);
  Task<Result<void>> discard(const model::Upgrade& record);

  net::Loop& loop_;
  const rest::Node& node_;
  LocalPg& local_;
};

}  // namespace pgdba::agent
