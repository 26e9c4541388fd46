// Performs the local work of a major upgrade: on the server itself, or in a process of src/upgrade/.
#pragma once

#include "agent/backup_jobs.h"
#include "ha/upgrade.h"
#include "wire/upgrade_jobs.h"

namespace pgdba::agent {

// What the inputs of a job depend on, besides the member's settings.
struct PlannedSettings {
  wire::jobs::ParameterChanges changes{};
  std::optional<std::string> undo_patch{};  // the job needs the settings after a rollback
};

class UpgradeJobs {
 public:
  UpgradeJobs(net::Loop& loop, const rest::Node& node, LocalPg& local) : loop_(loop), node_(node), local_(local) {}

  // Canceling it kills its process.
  Task<ha::UpgradeJobResult> run(ha::UpgradeJob job, model::Upgrade record);

  // `order` is from encode_order().
  Result<std::shared_ptr<BackupJob>> start_process(wire::JsonValue order, const PlannedSettings& planned);

 private:
  Task<Result<void>> run_process(wire::JsonValue order, PlannedSettings planned, Duration timeout);
  template <class Order>
  Task<Result<void>> run_order(const Order& order, PlannedSettings planned = {}, Duration timeout = 24h) {
    return run_process(wire::jobs::encode_order(order), std::move(planned), timeout);
  }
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
