// The versions of pgdba that run in a cluster. They are only displayed; features are detected by their own fields.
#pragma once

#include <map>
#include <string>

#include "model/cluster.h"

namespace pgdba::wire {

struct ProgramVersions {
  std::map<std::string, std::string> members;  // by name; without those that run Patroni
  std::map<std::string, std::string> poolers;
  [[nodiscard]] bool empty() const { return members.empty() && poolers.empty(); }
  bool operator==(const ProgramVersions&) const = default;
};

// Empty if all registered members and poolers run the same version.
ProgramVersions differing_versions(const model::ClusterView& view);

// "1.0.0 on db2, pooler db2-6432; 1.1.0 on db1"
std::string describe_versions(const ProgramVersions& versions);

}  // namespace pgdba::wire
