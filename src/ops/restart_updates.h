// The part of `cluster restart --pending` that applies executables which were replaced on disk.
#pragma once

#include "ops/action.h"

namespace pgdba::ops {

struct RestartReport {
  std::vector<wire::ProgramState> programs;   // restarted, in their previous state
  std::vector<wire::ProgramState> remaining;  // still outdated
  std::map<std::string, std::string> unchecked;
};
Done restart_with_report(Context& context, const MembersOptions& options, RestartReport& report);

// In action.before, marks the members whose PostgreSQL is outdated as having a pending restart.
void mark_outdated_postgres(ClusterAction& action);

class PendingUpdates {
 public:
  // Does nothing without --pending.
  PendingUpdates(ClusterAction& action, const MembersOptions& options, RestartReport& report);

  [[nodiscard]] bool has_services() const { return !services_.empty(); }
  [[nodiscard]] std::string describe_services() const;
  // Refuses if the installed PostgreSQL of a selected member would not start.
  [[nodiscard]] Outcome<void> check() const;
  // Restarts pgdba's services one at a time, stops at the first failure, and refreshes action.before.
  Outcome<void> restart_services();
  void report_postgres(const std::vector<std::string>& members);
  // Fails unless every restarted program runs the installed executable. Warns about the other outdated programs.
  Outcome<void> verify();

 private:
  [[nodiscard]] bool selected(const std::string& host) const;
  [[nodiscard]] std::string retry_command() const;
  void refresh();
  Outcome<void> request_restart(const deploy::ProgramSurvey::Entry& service);
  Outcome<void> wait_until_current(const wire::ProgramState& program, bool rejoins);

  ClusterAction& action_;
  const MembersOptions& options_;
  RestartReport& report_;
  deploy::ProgramSurvey survey_;
  std::vector<deploy::ProgramSurvey::Entry> services_;  // in restart order
};

}  // namespace pgdba::ops
