// Changes of the section `pooler` of the dynamic configuration.
#pragma once

#include "ops/action.h"

namespace pgdba::ops {

// Why the cluster cannot store this value; empty if it can.
std::string pooler_setting_problem(const std::string& name, const wire::JsonValue& value);

// `section` is that of a patch. Refuses invalid values, and values that a running program would not apply.
Outcome<void> check_pooler_patch(ClusterAction& action, const wire::JsonValue& section);

// Waits until the registered poolers apply the stored configuration. Warns of those that override one of `section`.
Outcome<void> await_pooler_settings(ClusterAction& action, const wire::JsonValue& section);

}  // namespace pgdba::ops
