// Runs this member's backup jobs (backup/job.h) as child processes and stores their output. They exit with the agent.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "agent/local_pg.h"
#include "agent/rest/node.h"
#include "net/process.h"
#include "wire/json_value.h"

namespace pgdba::agent {

struct BackupJob {
  std::string kind;
  BootTime began{};
  std::unique_ptr<net::Process> process;
  [[nodiscard]] bool done() const { return process->status().has_value(); }
  // {"said": […]}, and at the end "result", or "error" and "refused".
  Task<wire::JsonValue> report(BootTime deadline) const;
};

std::string unguessable_job_id();

class BackupJobs {
 public:
  BackupJobs(net::Loop& loop, const rest::Node& node, LocalPg& local, const char* subcommand = "backup-job")
      : loop_(loop), node_(node), local_(local), subcommand_(subcommand) {}

  [[nodiscard]] net::ProcessSpec command(const wire::JsonValue& order, const wire::JsonValue& plan) const;
  Result<std::shared_ptr<BackupJob>> start(const wire::JsonValue& order, const wire::JsonValue& plan);

 private:
  net::Loop& loop_;
  const rest::Node& node_;
  LocalPg& local_;
  const char* subcommand_;
};

}  // namespace pgdba::agent
