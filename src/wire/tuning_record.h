// Distinguishes the parameters that pgdba computed from the hardware from those that the operator set.
#pragma once

#include "wire/json_value.h"

namespace pgdba::wire {

// The key of the dynamic configuration that maps parameter names to the computed values.
inline constexpr const char* kTuningKey = "pgdba_tuning";

inline bool has_computed_value(const JsonValue& config, std::string_view parameter) {
  const JsonValue& computed = config[kTuningKey][parameter];
  return !computed.is_null() && computed == config["postgresql"]["parameters"][parameter];
}

}  // namespace pgdba::wire
