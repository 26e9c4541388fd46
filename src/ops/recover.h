// `pgdba cluster recover`: chooses a leader when the members cannot determine a safe candidate.
#pragma once

#include <string>

#include "client/observe.h"
#include "ops/action.h"
#include "ops/recover_plan.h"
#include "ops/types.h"

namespace pgdba::ops {

struct RecoverOptions {
  deploy::TargetOptions target;
  std::string leader;  // empty: the reporting member with the newest data
  double timeout_s = 120;
};
// The steps of the command. The operator sees the WAL positions and confirms before let_lead().
Outcome<wire::JsonValue> fetch_recovery(ClusterAction& action);
// Like fetch_recovery(), but waits up to 5 s for members that have no position because PostgreSQL starts or stops.
Outcome<wire::JsonValue> await_positions(ClusterAction& action);
Done nothing_to_recover(const ClusterAction& action, const std::string& leader, const std::string& wanted);
// Under the replica lease, a missing member may still be a primary although its keys have expired.
// Returns what the operator has to confirm, or an empty string.
std::string missing_members_warning(const wire::JsonValue& recovery);
Outcome<Sight> let_lead(ClusterAction& action, const Holder& leader, double timeout_s);

// For `status` without a leader: why there is no automatic election, and what to run. Empty if one is expected or the
// reason is unknown.
std::string why_nobody_leads(Rest& rest, const Target& target, const Sight& status, Duration timeout);

}  // namespace pgdba::ops
