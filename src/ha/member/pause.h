// The exceptions to a pause. A switchover, restart or reinitialization is the operator's request, and stopping halfway
// would be an outage. The members that take part in one therefore act as if there were no pause.
//
// Invariant: the exception ends when this member serves as the primary or streams from the new leader. For a standby
// leader, it ends even if the remote cluster does not respond. It is derived from the keys and the local server, so
// that an agent that is restarted meanwhile continues.
//
// Invariant (C10): the exception does not change the cluster's role. A standby term lasts until the pause ends, and a
// cluster that was seen to have a primary in this pause keeps one, unless the other site was promoted.
#pragma once

#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

struct PauseInput {
  bool restart_requested = false;
  bool reinitialization_requested = false;
  bool owns_lock = false;
  bool frozen = false;
  std::string relay;  // empty if this member streams from the leader
  BootTime term_seen_at{};
};

// The next value of Step::pause_suspended().
bool suspends_pause(const Step& step, const PauseInput& in);
// The next value of Step::demotion_deferred().
bool defers_demotion(const Step& step);

}  // namespace pgdba::ha
