// What of the core's decisions reaches the log: state changes and actions with their reasons, each once.
//
// Renewals, probes and other work of every cycle are logged at debug. An action that is given again and again (a clone
// that fails every second) is logged the first time, then once a minute with a count.
//
// At info, an action is one sentence with its reason. The raw line ("txn if mod(leader)=111 put sync ... id=73") is
// logged at debug. PGDBA_LOG_ACTIONS=1 in the environment raises it to info, except for the work of every cycle.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "base/time.h"
#include "ha/action.h"
#include "ha/view.h"

namespace pgdba::agent {

class ActionLog {
 public:
  void decided(const ha::Decision& decision, BootTime now);
  void ended(const ha::Completion& completion, BootTime now);
  [[nodiscard]] const std::string& state() const { return state_; }

 private:
  struct Told {
    BootTime at{};
    int again = 0;
  };
  // True: say it now; `again` is how often it was kept back since.
  bool worth_saying(const std::string& line, BootTime now, int& again);

  void warn(const model::Conditions& conditions, BootTime now);

  std::string state_;
  std::set<std::string> warnings_;  // that the last decision had
  std::map<std::string, Told> told_;
  std::map<ha::ActionId, std::string> names_;  // of actions under way
};

// Work of every cycle.
bool is_routine(const ha::Action& action);

}  // namespace pgdba::agent
