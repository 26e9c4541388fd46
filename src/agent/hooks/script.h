// Runs the operator's scripts with the agent's environment, working directory and output.
#pragma once

#include <deque>
#include <functional>
#include <string>

#include "conf/hook_settings.h"
#include "net/loop.h"

namespace pgdba::agent {

struct Script {
  std::string name;  // of the setting
  conf::ScriptCommand command;
  bool outlives_agent = false;
};

// Logs the outcome, and fails unless the exit code is 0. The script and its descendants are killed when `must_end`
// returns true, or when the task is canceled and the script does not outlive the agent.
Task<Result<void>> run_script(net::Loop& loop, Script script, std::function<bool()> must_end);

// Runs one script at a time, in order. A waiting script ends the running one.
class ScriptQueue {
 public:
  explicit ScriptQueue(net::Loop& loop) : loop_(loop) {}
  void add(Script script);
  [[nodiscard]] bool idle() const { return scripts_.empty(); }

 private:
  Task<void> run();

  net::Loop& loop_;
  std::deque<Script> scripts_;  // the first is running
};

}  // namespace pgdba::agent
