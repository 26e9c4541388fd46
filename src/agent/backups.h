// This member's part in the cluster's backups (wire/backup_plan.h): it keeps pgBackRest's settings current, and runs
// the jobs that `pgdba backup` asks for over REST. The leader also keeps the schedule and watches the repository.
//
// Invariant: only jobs access the repository, and only the leader takes a backup, which is canceled if it loses the
// lock. Without a plan, nothing runs.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "agent/backup_jobs.h"
#include "model/condition.h"
#include "net/http_server.h"
#include "wire/backup_plan.h"

namespace pgdba::agent {

class Backups {
 public:
  Backups(net::Loop& loop, rest::Node& node, LocalPg& local);

  void take(const model::ClusterView& view, const dcs::KeyValue& replacement);
  Task<void> run();  // until cancelled

  // POST kBackupJobs starts a job, and GET kBackupJobs/ID waits briefly for it to finish. Both require permission to
  // change the configuration. A job is informed whether the caller has authenticated, and its ID cannot be guessed
  // (backup/key_access.h).
  static bool takes(const net::Request& request) { return request.target.starts_with(wire::kBackupJobs); }
  Task<net::Response> answer(const net::Request& request, const net::PeerAddress& peer);

  // `pgdba.backup` of GET /patroni; null without backups, and on a replica that has no problem with them.
  [[nodiscard]] wire::JsonValue standing() const;
  // The problem of standing(), and others that can exist at the same time.
  [[nodiscard]] model::Conditions warnings() const;

 private:
  // A job that the agent starts by itself.
  struct Duty {
    std::shared_ptr<BackupJob> job;
    BootTime next{};
    std::string problem;  // of its last run
  };
  // Starts it when its time has come. Returns its result once, after it has succeeded.
  Task<std::optional<wire::JsonValue>> tend(Duty& duty, const char* kind, bool wanted, Duration retry,
                                            wire::JsonValue order = wire::JsonValue());
  Task<void> lead();
  Task<void> watch_archiver();
  Task<void> measure_wal_disk(bool wanted);
  Task<void> undo_archive_overrides();
  Task<void> note_behind();
  void review_asked();
  Task<wire::JsonValue> begin(wire::JsonValue order);

  net::Loop& loop_;
  rest::Node& node_;
  LocalPg& local_;
  BackupJobs jobs_;
  net::Event changed_;
  std::string config_;
  std::optional<wire::BackupPlan> plan_;
  dcs::KeyValue replacement_;
  BootTime ordering_until_{};  // an order of this member may exist that replacement_ does not show yet
  Duty settling_, serving_;
  struct Leading {
    Duty record, survey, backup;
    wire::JsonValue figures;  // of the last survey that succeeded
  } leading_;
  struct Queue {
    std::string next_wal;  // the oldest file that waits for the archiver
    BootTime next_wal_since{}, looked_at{};
  } queue_;
  struct WalDisk {
    Duty measuring;
    uint64_t max_wal_bytes = 0;  // of the members on this member's disk; 0: not measured yet
  } wal_disk_;
  struct Overrides {
    Duty undo;
    std::optional<WallTime> absent_at;  // when postgresql.auto.conf last had none
  } overrides_;
  // A warning about an event, which is shown for a limited time.
  struct Notice {
    std::string text;
    BootTime until{};
  };
  Notice discarded_, overridden_;
  std::vector<std::string> ignored_settings_;  // warnings about the cluster configuration
  struct Asked {
    std::shared_ptr<BackupJob> job;
    std::optional<BootTime> ended;
  };
  std::map<std::string, Asked> asked_;
  struct Behind {
    BootTime fed_at{};  // when PostgreSQL last streamed, or had no upstream server
    std::optional<bool> marked;
  } behind_;
};

}  // namespace pgdba::agent
