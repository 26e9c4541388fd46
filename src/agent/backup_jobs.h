// Runs this member's backup jobs (backup/job.h) as child processes and stores their output. They exit with the agent.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>

#include "agent/local_pg.h"
#include "agent/rest/node.h"
#include "net/process.h"
#include "wire/job_protocol.h"

namespace pgdba::agent {

struct BackupJob {
  std::string kind;  // the kJob of its order
  BootTime began{};
  std::unique_ptr<net::Process> process;
  [[nodiscard]] bool done() const { return process->status().has_value(); }
  Task<wire::jobs::Report> report(BootTime deadline) const;
};

std::string unguessable_job_id();

class BackupJobs {
 public:
  BackupJobs(net::Loop& loop, const rest::Node& node, LocalPg& local, const char* subcommand = "backup-job")
      : loop_(loop), node_(node), local_(local), subcommand_(subcommand) {}

  [[nodiscard]] wire::jobs::Member describe_member(const std::optional<wire::BackupPlan>& plan) const;
  template <class Order>
  [[nodiscard]] wire::jobs::Request request(const Order& order, const std::optional<wire::BackupPlan>& plan) const {
    return {wire::jobs::encode_order(order), describe_member(plan)};
  }
  [[nodiscard]] net::ProcessSpec command(const wire::jobs::Request& request) const;
  Result<std::shared_ptr<BackupJob>> start(const wire::jobs::Request& request);

 private:
  net::Loop& loop_;
  const rest::Node& node_;
  LocalPg& local_;
  const char* subcommand_;
};

}  // namespace pgdba::agent
