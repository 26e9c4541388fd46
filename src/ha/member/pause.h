// The exceptions to a pause. A switchover, restart or reinitialization is the operator's request, and stopping halfway
// would be an outage. The members that take part in one therefore act as if there were no pause.
//
// Invariant: the exception ends when this member serves as the primary or streams from the new leader. For a standby
// leader, it ends even if the remote cluster does not respond. It is derived from the keys and the local server, so
// that an agent that is restarted meanwhile continues.
//
// Invariant (C10): the exception does not change the cluster's role. In a pause, a standby term does not end, and a
// primary's term does not become one unless the other site was promoted. L6 still holds, so no member is promoted if
// the primary stops meanwhile. A standby leader does not discard diverged data.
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

// Whether the lock holder must not demote the cluster yet. It then refuses requests that would stop its primary.
bool demotion_awaits_resume(const Step& step);
inline constexpr const char* kDemotionAwaitsResume =
    "a demotion waits for the end of the pause; run pgdba cluster resume to complete it, or remove standby_cluster";

}  // namespace pgdba::ha
