// The logical slots and subscriptions in the output of `pgdba status`.
#pragma once

#include <string>

#include "wire/logical_replication.h"

namespace pgdba::cli {

// One line for each; empty if there are none.
std::string logical_replication_text(const wire::LogicalReplication& logical);

}  // namespace pgdba::cli
