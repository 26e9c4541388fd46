// The last crash report of each member. It outlives the member's key, because an agent can fail right after reporting.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "pool/pools/directory.h"
#include "pooler/cluster/leader_watch.h"

namespace pgdba::pooler {

class CrashReports {
 public:
  void update(const std::vector<ClusterMember>& members);
  [[nodiscard]] pool::CrashReport lookup(const std::string& member, uint32_t backend_pid) const;

 private:
  std::map<std::string, int> crashed_pids_;
};

}  // namespace pgdba::pooler
