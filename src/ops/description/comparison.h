// How a cluster differs from its description. No value contains a secret.
#pragma once

#include <string>
#include <vector>

#include "wire/json_value.h"

namespace pgdba::ops {

struct Difference {
  std::string path;                 // in the file, with dots
  wire::JsonValue current, wanted;  // null: not set
  std::string note{};
  std::string host{};  // of an override: the member or pooler
};

struct DescriptionComparison {
  std::vector<Difference> changes;           // `apply` makes them
  std::vector<Difference> overrides;         // only the operator changes them
  std::vector<Difference> kept;              // omitted by the file, and left as they are
  std::vector<std::string> pending_restart;  // members
  std::vector<std::string> missing_slots;    // declared, but not on the primary
  std::vector<std::string> unchecked;        // what could not be compared, and why
  std::vector<std::string> blockers;         // why `apply` would refuse

  [[nodiscard]] bool drift() const {
    return !changes.empty() || !overrides.empty() || !pending_restart.empty() || !missing_slots.empty() ||
           !blockers.empty();
  }
};

}  // namespace pgdba::ops
