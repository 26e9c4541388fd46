// Evaluates the status that etcd's members report, and describes it for the operator. No I/O.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "model/condition.h"

namespace pgdba::dcs {

struct MemberReport {
  std::string name;      // in etcd's member list
  std::string endpoint;  // "http://10.0.0.1:2379"
  std::string version;   // "3.5.16"
  int64_t revision = 0;
  int64_t db_size = 0;    // bytes
  int64_t db_quota = 0;   // bytes; 0: not known
  bool no_space = false;  // the alarm NOSPACE is raised
};

// The current state of one member. Values are nullopt if no address of the member is known.
struct MemberHealth {
  std::string name;
  std::optional<bool> answers;  // and sees a leader
  bool leads = false;
  bool voter = true;
  bool operator==(const MemberHealth&) const = default;
};

// A stalled etcd leader revokes leases that its successor has renewed; fixed in 3.4.31 and 3.5.13.
bool ends_renewed_leases(std::string_view version);

model::Conditions judge(const std::vector<MemberReport>& members);

}  // namespace pgdba::dcs
