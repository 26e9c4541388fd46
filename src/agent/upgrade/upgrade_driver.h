// Runs ha::Upgrader and carries out its decisions.
//
// An agent either runs its core or is suspended, and it starts again to change between the two. Entering an upgrade
// therefore takes the same path as resuming one after a crash.
#pragma once

#include "agent/upgrade/upgrade_jobs.h"

namespace pgdba::agent {

class UpgradeDriver {
 public:
  UpgradeDriver(net::Loop& loop, rest::Node& node, dcs::Store& store, LocalPg& local);

  Result<void> load();  // the member's mark; blocking
  void begin();         // after the first reading of etcd; determines suspended()
  void cluster_changed();
  Task<void> run();  // until needs_restart(), or the end of a stop
  void stop_requested();

  [[nodiscard]] bool suspended() const { return suspended_; }
  [[nodiscard]] bool needs_restart() const;
  [[nodiscard]] const model::Upgrade* record() const { return record_ ? &*record_ : nullptr; }
  [[nodiscard]] const model::UpgradeMark& mark() const { return view_.mark; }
  [[nodiscard]] bool has_old_data() const {
    return view_.mark.stage == model::UpgradeMark::Stage::outdated && view_.system == view_.mark.record.old_system;
  }
  [[nodiscard]] UpgradeJobs& jobs() { return jobs_; }
  void describe(wire::NodeStatus& status) const;

  void note_command();
  Task<Result<void>> write(ha::UpgradeWrite wanted);  // based on the current view

 private:
  Task<void> step();
  Task<void> store_mark(model::UpgradeMark mark);
  Task<void> remove_unused_workspace();
  Task<void> run_job(ha::UpgradeJob job, model::Upgrade record);

  net::Loop& loop_;
  rest::Node& node_;
  dcs::Store& store_;
  LocalPg& local_;
  UpgradeJobs jobs_;
  ha::Upgrader upgrader_;
  net::Event wake_;
  ha::UpgradeView view_;
  std::string record_json_, state_, summary_;
  std::optional<model::Upgrade> record_;
  net::Job job_;
  bool suspended_ = false, data_replaced_ = false, workspace_was_in_use_ = true;
  std::optional<BootTime> stop_deadline_;
};

}  // namespace pgdba::agent
