// `pgdba cluster recover`: somebody leads again where no member can know who may.
#pragma once

#include <string>

#include "client/observe.h"
#include "ops/action.h"
#include "ops/recover_plan.h"
#include "ops/types.h"

namespace pgdba::ops {

struct RecoverOptions {
  deploy::TargetOptions target;
  std::string leader;  // empty: who has the newest data of those that told
  double timeout_s = 120;
};
// The steps of the command. The operator sees the WAL positions and confirms before let_lead().
Outcome<wire::JsonValue> fetch_recovery(ClusterAction& action);
Done nothing_to_recover(const ClusterAction& action, const std::string& leader, const std::string& wanted);
// Under the replica lease, a missing member may still be a primary although its keys have expired.
// Returns what the operator has to confirm, or an empty string.
std::string missing_members_warning(const wire::JsonValue& recovery);
Outcome<Sight> let_lead(ClusterAction& action, const Holder& leader, double timeout_s);

// For `status`, where nobody leads: why no member does by itself, and what to run. Empty: one will, or it is not known.
std::string why_nobody_leads(Rest& rest, const Target& target, const Sight& sight, Duration patience);

}  // namespace pgdba::ops
