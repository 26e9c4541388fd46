// The data of `pgdba top`. It is read over authenticated SQL connections; no statement text passes through an agent.
#pragma once

#include "ops/action.h"
#include "ops/diagnosis/vacuum_scan.h"

namespace pgdba::ops {

struct TopOptions {
  deploy::TargetOptions target;
  std::vector<std::string> poolers;  // HOST[:PORT], in addition to those of the deployment
  size_t limit = 10;
  double timeout_s = 5;
};

struct ActiveSession {
  std::string member;
  int64_t pid = 0;
  std::string user, database, application, backend_type, state, wait_event, query;
  std::string client, pooler;     // empty: unknown, and not through a known pooler
  std::optional<double> seconds;  // in the current state
  std::optional<double> transaction_seconds;
  std::vector<int64_t> blocked_by;  // 0 is a prepared transaction
};

struct StatementTotals {
  std::string member, user, database, query;
  int64_t calls = 0, rows = 0;
  double total_seconds = 0;
};

struct Activity {
  std::string cluster;
  std::optional<std::string> leader;
  std::vector<ActiveSession> sessions;      // oldest transaction first
  std::vector<StatementTotals> statements;  // highest total time first
  std::vector<VacuumCandidate> tables;
  int64_t waiting_clients = 0;
  std::vector<std::string> unknown;  // what could not be read, and why
};

class ActivitySampler {
 public:
  static Outcome<ActivitySampler> open(Context& context, const TopOptions& options);

  // Fails if no member can be queried.
  Outcome<Activity> sample();

 private:
  [[nodiscard]] std::vector<deploy::ConnectionInfo> member_connections(const Sight& status) const;
  void refresh_status();
  void add_tables(const std::vector<deploy::ConnectionInfo>& members, const std::string& primary_name, Activity& out);

  std::unique_ptr<ClusterAction> action_;
  TopOptions options_;
  net::PgTarget login_;  // saved because the first connection removes PGPASSWORD from the environment
  std::vector<net::PgTarget> poolers_;
  bool sampled_ = false;
  VacuumScan tables_;
  BootTime next_table_scan_{};
};

}  // namespace pgdba::ops
