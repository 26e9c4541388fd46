// One member's decisions in a major upgrade. docs/design/upgrade.md states the rules U1 to U7.
//
// Invariant: every acknowledged write is in the data that `initialize` names, and no other data is started. The only
// exception is a rollback, which the operator has confirmed.
//
// Core knows nothing of upgrades. While suspends_core() holds, the agent does not run it, and afterwards starts a new
// one. To the failover rules, an aborted upgrade is therefore a crash of all agents.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "model/cluster.h"
#include "model/upgrade.h"

namespace pgdba::ha {

// Only the simulator disables a rule.
struct UpgradeRules {
  bool u1_fence_lock = true;
  bool u3_same_checkpoint = true;
  bool u4_commit_when_ready = true;
  bool u5_decision_first = true;
  bool u6_outdated_stays_down = true;
  bool u6_rehearse_rollback = true;
  bool u7_stop_before_rollback = true;
  bool u7_login_before_discard = true;
};

struct UpgradeView {
  BootTime now{};
  WallTime wall{};
  const model::ClusterView* cluster = nullptr;
  const model::Upgrade* record = nullptr;  // the content of cluster->upgrade; null: there is none
  model::UpgradeMark mark;
  int major = 0;       // of the programs in use
  std::string system;  // identifier of the local data; empty: the member has no usable data
  Duration ttl{};
  bool accepts_clients = false;  // the core runs, holds the lock, and its primary accepts clients
  bool has_standby = false;      // one streams from that primary
  BootTime command_seen{};       // the last request of the command that waits for this upgrade
};

// Local work. At most one job runs at a time.
enum class UpgradeJob {
  checkpoint,
  stop,               // a fast shutdown, or else an immediate one
  stop_standby,       // the same, after it has had time to replay the record's checkpoint
  convert,            // pg_upgrade
  link,               // builds the new directory of a standby
  undo,               // makes the old directory usable, and deletes the new one
  install,            // exchanges the directories and the programs
  clean,              // deletes the old directory
  discard,            // deletes the data, and selects the programs of the cluster's version
  rehearse,           // starts the kept data as an isolated standby, and stops it again
  verify_primary,     // logs in to the leader for replication, and compares its system identifier
  restore_passwords,  // sets those that were current before the rollback
};

struct UpgradeJobResult {
  std::string error;  // empty: success
  // After a stop:
  bool clean = false;
  Lsn checkpoint, wal_end;
};

// One transaction, which compares the revisions of pgdba/upgrade, pgdba/term and config.
struct UpgradeWrite {
  model::Upgrade record;
  std::optional<model::TermRecord> term{};  // even an unchanged value makes every acquisition in flight fail
  // Empty: the key is deleted. Otherwise it gets a lease that is not renewed, which gives that member time to resume.
  std::optional<std::string> leader{};
  // If set, `initialize` gets this value, the configuration is patched, and all keys that describe the previous data
  // are deleted. The timeline records become those of the writer's data.
  std::string system{};
  std::optional<model::SyncState> sync{};
};

struct UpgradeDecision {
  std::string state;                         // what the member does or waits for
  std::string summary{};                     // a shorter form of `state`; empty: there is none
  std::optional<model::UpgradeMark> mark{};  // to be stored durably before the next step
  std::optional<UpgradeJob> job{};           // replaces a running job
  std::optional<UpgradeWrite> write{};       // may be lost or delayed; it is repeated while it is still wanted
};

class Upgrader {
 public:
  explicit Upgrader(std::string self, UpgradeRules rules = {}) : self_(std::move(self)), rules_(rules) {}

  // When this changes, the agent starts again with a new Upgrader. step() is not called in between.
  [[nodiscard]] bool suspends_core(const UpgradeView& view) const;
  UpgradeDecision step(const UpgradeView& view);
  void job_ended(UpgradeJobResult result, BootTime now);

  // For the operator's requests. `record` describes the members, the versions and the new system identifier.
  static UpgradeWrite announce(model::Upgrade record, const model::ClusterView& cluster);
  static UpgradeWrite request_rollback(model::Upgrade record, const model::ClusterView& cluster);

 private:
  using Stage = model::UpgradeMark::Stage;

  void observe();
  void follow_record();
  void join();
  void drain();
  [[nodiscard]] std::string undrained_pooler(bool grace_over) const;
  void resolve();
  void undo();
  void convert();
  std::optional<model::Upgrade::Step> work_as_source();
  std::optional<model::Upgrade::Step> work_as_standby();
  bool commit();
  void stay_outdated();
  void outdated_without_record();
  void roll_back();
  void confirm_stop();
  void commit_rollback();
  void discard_for_clone();
  void release_clients();

  // Starts the job unless it has run. Returns its result once it has succeeded.
  const UpgradeJobResult* require(UpgradeJob job);
  void run_then_mark(UpgradeJob job, Stage next, const char* state);
  void report(model::Upgrade::Step step);
  void abort(const std::string& why, bool source_responds = true);
  void set_stage(Stage stage) { out_.mark = {stage, record()}; }
  [[nodiscard]] const model::Upgrade& record() const { return *view_->record; }
  [[nodiscard]] const model::ClusterView& cluster() const { return *view_->cluster; }
  [[nodiscard]] bool command_is_gone() const;

  std::string self_;
  UpgradeRules rules_;
  const UpgradeView* view_ = nullptr;
  UpgradeDecision out_;

  struct Phase {
    std::string id;
    model::Upgrade::Phase phase{};
    BootTime since{};
    std::map<std::string, std::pair<int64_t, BootTime>> beats{};  // the last count of each member, and when it changed
    std::optional<BootTime> all_ready_at{};
    std::optional<model::Revision> lock_beat{};  // of pgdba/beat, when a primary was first seen
    bool joined = false;                         // by this process
    bool etcd_replaced = false;
  } phase_;
  struct Etcd {
    uint64_t cluster_id = 0, raft_term = 0;
    model::Revision revision = 0;
  } etcd_;
  struct Jobs {
    std::optional<UpgradeJob> running;
    std::map<UpgradeJob, UpgradeJobResult> done;
    std::string error;
    BootTime retry_at{};
  } jobs_;
};

}  // namespace pgdba::ha
