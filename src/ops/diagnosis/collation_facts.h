// Finds the databases whose indexes were built with another version of a collation than a member's libc or ICU
// provides.
#pragma once

#include "ops/diagnosis/doctor_facts.h"
#include "ops/diagnosis/examine.h"

namespace pgdba::ops {

// Queries each database on each of `members`, and fills doctor::kCollations.
void collation_facts(net::Loop& loop, const std::vector<deploy::ConnectionInfo>& members, const Commands& commands,
                     Duration timeout, Examination& seen);

}  // namespace pgdba::ops
