// What the agents report about the dynamic configuration and the poolers that follow it (wire::kAccessStatus).
#pragma once

#include <string>
#include <vector>

#include "ops/action.h"

namespace pgdba::ops {

struct ConfigStatus {
  wire::JsonValue status;             // of one member, if possible one that could read etcd; null: all run Patroni
  std::vector<std::string> patroni;   // the members that run Patroni
  std::vector<std::string> outdated;  // the members whose version of pgdba has no cluster-wide pooler settings

  // The registered poolers that have not received the stored configuration, as "pooler NAME".
  [[nodiscard]] std::vector<std::string> poolers_behind() const;
  // "1 of 4 poolers is not running"; empty if all that are known are registered.
  [[nodiscard]] std::string absent_poolers(const Deployment& deployment) const;
};

Outcome<ConfigStatus> query_config_status(ClusterAction& action, const Sight& cluster);

}  // namespace pgdba::ops
