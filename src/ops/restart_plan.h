// In which order members restart, so that none stays down and writes wait as briefly as can be. Pure.
//
// Replicas come first and the leader last, so at most one node is away at a time. What waits for a restart (--pending)
// asks for more:
//   nothing lowered   the replicas have the new values, so one of them takes over, which costs writes less than a
//   restart one of the five settings lowered that no standby may have smaller than its primary
//                     a standby keeps the greater value until its primary has restarted: the leader restarts in place,
//                     and those standbys after it
#pragma once

#include <string>
#include <vector>

#include "client/observe.h"
#include "ops/types.h"

namespace pgdba::ops {

struct RestartPlan {
  std::vector<std::string> first;  // replicas
  std::string leader;              // empty: it is not among them
  bool hand_over = false;          // another member leads, and the old leader has the new values as its standby
  std::vector<std::string> then;   // replicas, once the leader has restarted; some may be in `first` as well
  [[nodiscard]] std::string describe() const;  // "b, c, then a in place, then b, c"
};
RestartPlan plan_restart(const Sight& before, const std::vector<std::string>& names, bool pending);

// Those of `names` that have still to restart, whoever leads now first. With `pending` a member that waits for nothing
// any more is left out, since it would refuse; one that does not say stays in.
std::vector<std::string> left_to_restart(const Sight& now, std::vector<std::string> names, bool pending);

}  // namespace pgdba::ops
