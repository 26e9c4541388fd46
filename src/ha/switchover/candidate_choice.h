// Chooses the member that takes over in a planned switchover.
//
// Invariant: the candidate streams from this primary. Its lag is within maximum_lag_on_failover, or it has reached the
// position at which the search began, so that it catches up when writes stop.
#pragma once

#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class CandidateChoice {
 public:
  struct Result {
    std::string name;  // empty if no member qualifies
    std::string refusal;
  };

  // For a running primary. `wanted` can be empty.
  Result choose(Step& step, const std::string& wanted, bool checks_obstacles);
  // After choose() has found no candidate: returns true if there is still time for one to catch up.
  bool awaits_catch_up(Step& step) const;

  void end_search() { since_ = {}; }
  // The last choice has rejected a member only for what it has not received yet.
  [[nodiscard]] bool may_catch_up() const { return may_catch_up_; }

 private:
  Lsn to_reach_;
  BootTime since_{};  // 0 between searches
  bool may_catch_up_ = false;
};

}  // namespace pgdba::ha
