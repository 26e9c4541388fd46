// The section pgdba_strict of the dynamic configuration. While `default` is true, the leader's agent sets
// synchronous_mode_strict in a cluster with three data members, and records in `applied` that this value is pgdba's.
//
// Invariant: pgdba changes synchronous_mode_strict only while it is absent, or true and recorded in `applied`.
#pragma once

#include <string>
#include <string_view>

#include "wire/json_value.h"

namespace pgdba::wire {

inline constexpr std::string_view kStrictKey = "pgdba_strict";

struct StrictDefault {
  bool pending = false;   // the default is enabled, and synchronous_mode_strict is absent
  bool applied = false;   // synchronous_mode_strict is true, and the value is pgdba's
  bool outdated = false;  // `applied` must be cleared: the default was disabled, or the operator changed the value
};
StrictDefault parse_strict_default(std::string_view config_json);

JsonValue strict_default_section();  // of a new cluster

// Both return the whole configuration.
std::string apply_strict_default(std::string_view config_json);
std::string suspend_strict_default(std::string_view config_json);

// Extends an operator's patch that sets synchronous_mode_strict, so that the value is the operator's even if it is the
// same as pgdba's.
std::string claim_strict_mode(std::string_view config_json, std::string patch);

// For the command that has left the cluster without strict mode. Empty unless the default is pending.
std::string strict_suspension_note(std::string_view config_json);

}  // namespace pgdba::wire
