// Simulates major upgrades. sim/README.md lists the checks and the assumptions.
#pragma once

#include <array>
#include <map>
#include <string>
#include <vector>

#include "ha/upgrade.h"

namespace pgdba::sim::upgrade {

struct Rule {
  std::string_view name;
  bool ha::UpgradeRules::* flag = nullptr;
};

inline constexpr std::array kRules = {
    Rule{"u1", &ha::UpgradeRules::u1_fence_lock},          Rule{"u3", &ha::UpgradeRules::u3_same_checkpoint},
    Rule{"u4", &ha::UpgradeRules::u4_commit_when_ready},   Rule{"u5", &ha::UpgradeRules::u5_decision_first},
    Rule{"u6", &ha::UpgradeRules::u6_outdated_stays_down}, Rule{"u7", &ha::UpgradeRules::u7_stop_before_rollback},
    Rule{"u6b", &ha::UpgradeRules::u6_rehearse_rollback},  Rule{"u7b", &ha::UpgradeRules::u7_login_before_discard},
};
static_assert(kRules.size() * sizeof(bool) == sizeof(ha::UpgradeRules), "every switch needs a mutation");

struct Report {
  std::string violation;                   // the first one; empty: none
  std::map<std::string, uint64_t> counts;  // of phases, faults and operator actions
  std::vector<std::string> trace;
};

Report run(uint64_t seed, ha::UpgradeRules rules = {}, bool trace = false);

}  // namespace pgdba::sim::upgrade
