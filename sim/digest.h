// A digest of one run. Two versions of ha/ and pool/ with equal digests behaved alike in it.
#pragma once

#include <cstdint>

#include "ha/upgrade.h"
#include "world.h"

namespace pgdba::sim {

// Covers every decision and status of every member, every byte on the poolers' connections, and the verdict.
uint64_t digest_of_run(uint64_t seed, Options options);
// Covers the trace.
uint64_t digest_of_upgrade(uint64_t seed, const ha::UpgradeRules& rules);

}  // namespace pgdba::sim
