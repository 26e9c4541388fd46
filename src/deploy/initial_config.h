// The dynamic configuration that a new cluster receives.
#pragma once

#include "wire/json_value.h"

namespace pgdba::deploy {

// For a cluster of the same kind as the agent that reported `agent_status` (wire::kAccessStatus). The parameters that
// are computed from the hardware are not included.
wire::JsonValue initial_config_like(const wire::JsonValue& agent_status);

}  // namespace pgdba::deploy
