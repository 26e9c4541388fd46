// The settings of single members and poolers that take precedence over a description.
#pragma once

#include "ops/config_status.h"
#include "ops/description/stored_settings.h"

namespace pgdba::ops {

// Adds the values of ALTER SYSTEM, and marks the changes of parameters that need a restart.
void compare_member_settings(ClusterAction& action, const Description& description, const StoredSettings& settings,
                             DescriptionComparison& out);

// Adds the settings that the poolers have loaded from local files.
void compare_pooler_settings(ClusterAction& action, const ConfigStatus& support, const Description& description,
                             DescriptionComparison& out);

}  // namespace pgdba::ops
