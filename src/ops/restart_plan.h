// In which order members restart, so that none stays down and writes wait as briefly as can be. Pure.
//
// Replicas restart first and the leader last, so at most one node is down at a time. With --pending, the order depends
// on the five settings that must not be lower on a standby than on its primary:
// - If none is lowered, the replicas have the new values and one takes over, which interrupts writes less than a
//   restart.
// - Otherwise a standby keeps the higher value until its primary has restarted. The leader restarts in place, followed
//   by those standbys.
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

// The members of `names` that still need a restart, the current leader first. With `pending`, a member without a
// pending restart is omitted, since it would refuse; one that does not report this is kept.
std::vector<std::string> left_to_restart(const Sight& now, std::vector<std::string> names, bool pending);

}  // namespace pgdba::ops
