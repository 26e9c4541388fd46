// A temporary postmaster that only this job can reach.
//
// Invariant: it listens on a private socket only, has no upstream server and no synchronous standby, and runs no
// archive or recovery command. It stops with this object, or when the job is killed.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "net/process.h"
#include "pg/server/install.h"
#include "upgrade/databases.h"

namespace pgdba::upgrade {

// What pgdba itself knows about the cause of a failed start.
struct StartFault {
  std::string setting;
  bool in_access_rule = false;
};

class TrialServer {
 public:
  TrialServer(Job& job, pg::Install install, std::string data_dir, std::string superuser);
  ~TrialServer();
  TrialServer(const TrialServer&) = delete;
  TrialServer& operator=(const TrialServer&) = delete;

  // Waits until it accepts connections. `access_rules` is the text of a pg_hba.conf, which is loaded but not applied to
  // the job's connections. Errc::invalid has PostgreSQL's messages.
  Result<void> start(const std::vector<std::string>& options, const std::string& access_rules = {});
  [[nodiscard]] const StartFault& fault() const { return fault_; }  // of the last start
  Result<void> stop();

  // The value that a start with these options would give the parameter. Empty if the settings are invalid.
  std::string configured_value(const std::vector<std::string>& options, const std::string& name);

  Result<net::Rows> query(const std::string& sql, const SessionSettings& settings = {},
                          const std::string& database = "template1");
  Column errors_of(const Column& statements, const SessionSettings& settings);  // runs each of them once
  [[nodiscard]] std::vector<std::string> client_options() const;

 private:
  Result<void> check_log_directory(const std::vector<std::string>& options);
  Result<void> wait_ready(const std::string& access_rules);
  [[nodiscard]] bool has_exited(Duration timeout);

  Job& job_;
  pg::Install install_;
  std::string data_dir_, superuser_, socket_dir_, hba_file_;
  StartFault fault_;
  std::optional<os::FileLock> lock_;
  std::unique_ptr<net::Process> process_;
};

// Writes the member's postgresql.conf with these parameters to `path`, and returns the options that select it.
Result<std::vector<std::string>> write_member_settings(const Job& job, const std::string& path,
                                                       const std::map<std::string, std::string>& parameters);
// Omits the settings that the agent controls.
jobs::Parameters without_own_settings(jobs::Parameters parameters);
// The file that the generated postgresql.conf includes.
std::string base_configuration(const pg::Layout& layout);

}  // namespace pgdba::upgrade
