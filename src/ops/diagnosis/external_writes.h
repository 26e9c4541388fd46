// Finds the databases in which transaction recovery could repeat a write to another system.
#pragma once

#include "ops/diagnosis/doctor_facts.h"
#include "ops/diagnosis/examine.h"

namespace pgdba::ops {

// Queries each database on the primary, and the poolers only if one of the databases may be affected.
void external_write_facts(net::Loop& loop, const Deployment& deployment, const Commands& commands, Duration timeout,
                          Examination& seen);

}  // namespace pgdba::ops
