// Has each member validate PostgreSQL's settings before they are stored or before a restart relies on them.
#pragma once

#include <string>
#include <vector>

#include "ops/action.h"

namespace pgdba::ops {

// Each message starts with the members that it applies to.
struct ConfigVerdict {
  std::vector<std::string> errors;
  std::vector<std::string> warnings;  // includes the members that could not validate
};

// `config`: a complete dynamic configuration; empty: the current one.
ConfigVerdict check_config(ClusterAction& action, const std::vector<std::string>& members, const std::string& config);

}  // namespace pgdba::ops
