// Why this member's PostgreSQL is not running, for `pgdba status`: the last failure of an action that should have
// brought it up, the cause of its exit according to its log, or the progress of a clone or rewind.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "agent/local_pg.h"
#include "ha/action.h"
#include "ha/view.h"
#include "wire/rest_status.h"

namespace pgdba::agent {

class OutageCause {
 public:
  OutageCause(net::Loop& loop, LocalPg& local) : loop_(loop), local_(local), exited_(loop) {}

  // Once per step of the agent, with the completions that the core received and the actions that it returned.
  void note(const std::vector<ha::Completion>& completed, const std::vector<ha::Action>& actions);
  Task<void> run();  // reads the log after each unexpected exit; until cancelled
  void describe(const ha::Action* local_action, wire::PgdbaStatus& status) const;

 private:
  enum class Step { configure, start, read_wal, clone, rewind, initdb };
  void complete(Step step, const ha::Completion& completion);

  net::Loop& loop_;
  LocalPg& local_;
  net::Event exited_;
  std::map<ha::ActionId, Step> pending_;
  std::map<Step, std::string> failures_;
  std::string exit_reason_;
  uint64_t exited_incarnation_ = 0;
  bool log_unread_ = false;
};

}  // namespace pgdba::agent
