// Compares a description with the replication slots and prepared transactions that exist.
//
// Invariant: a declaration that differs from an existing slot of its name is refused, because the agents would replace
// the slot and its consumer would lose changes.
#pragma once

#include "ops/action.h"
#include "ops/description/stored_settings.h"

namespace pgdba::ops {

// Adds to `blockers` and `missing_slots`. Connects only if the description has slots or changes a parameter that
// depends on the data.
Outcome<void> check_against_primary(ClusterAction& action, const Description& description,
                                    const StoredSettings& settings, DescriptionComparison& out);

}  // namespace pgdba::ops
