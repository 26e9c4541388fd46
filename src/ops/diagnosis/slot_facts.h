// Adds to the rows of pg_replication_slots who uses each slot and how to drop it. No I/O.
#pragma once

#include <string>

#include "doctor/facts.h"
#include "ops/types.h"

namespace pgdba::ops {

// Also removes the rows of inactive slots that pgdba advances itself. `config`: the dynamic configuration.
void explain_slots(const Sight& status, const std::string& config, doctor::Facts& facts);

}  // namespace pgdba::ops
