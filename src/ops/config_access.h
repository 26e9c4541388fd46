// Changes of postgresql.pg_hba, postgresql.pg_ident and pgdba_access, and doctor's facts about them.
#pragma once

#include <string>

#include "doctor/facts.h"
#include "ops/action.h"

namespace pgdba::ops {

// Whether `patch` sets one of these settings, even to its value in `current`, or removes one.
bool affects_access(const std::string& current, const std::string& patch);

// Returns `patch`, extended so that it enables the lists that it sets. Refuses settings that are invalid, or that a
// member or pooler would not enforce.
Outcome<std::string> prepare_access_patch(ClusterAction& action, const std::string& current, const std::string& patch);

// Waits until the running members and the registered poolers apply the stored configuration.
Outcome<void> await_access_rules(ClusterAction& action);

// Reports the settings that are off because the cluster predates them. `row` has the cluster's commands.
void access_facts(Rest& rest, const Sight& status, const std::string& config, doctor::Fact row, doctor::Facts& facts);

}  // namespace pgdba::ops
