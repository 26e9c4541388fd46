// Which logical slots survive a change of leader, and when a standby's copy of one is usable.
#pragma once

#include <set>
#include <string>

#include "ha/slots/slots.h"

namespace pgdba::ha {

bool is_ignored(const model::Slot& slot, const model::DynamicConfig& config);
// A subscription creates such a slot for the initial copy of one table, and starts the copy again if it is missing.
bool is_table_sync_slot(const model::Slot& slot);
// Whether the standbys of a cluster that pgdba created keep a copy of this slot of the primary.
bool is_protected(const model::Slot& slot, const model::DynamicConfig& config);

// The leader's slot of that name, according to the `status` key; null if it has published none.
const model::SlotDefinition* published_definition(const model::ClusterView& cluster, const std::string& name);
// Whether the leader has a different slot under the same name.
bool is_superseded(const SlotsInput& in, const model::Slot& slot);
bool is_usable_copy(const SlotsInput& in, const model::Slot& slot);
// For the member key of a standby.
std::set<std::string> usable_copies(const SlotsInput& in);
// Whether that member reports a usable copy of each published slot.
bool has_all_copies(const model::ClusterView& cluster, const model::Member& member);

}  // namespace pgdba::ha
