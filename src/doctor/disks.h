// The disks of a member on another machine or in a container, from its agent's /metrics.
#pragma once

#include <string_view>
#include <vector>

#include "doctor/facts.h"

namespace pgdba::doctor {

// Rows for kFarDisks, each a copy of `member` with more values. None from Patroni, which does not tell.
std::vector<Fact> disks_in(std::string_view metrics, const Fact& member);

}  // namespace pgdba::doctor
