// Chooses free ports for a new cluster.
#pragma once

#include <functional>
#include <optional>
#include <set>

#include "deploy/common/cluster_file.h"
#include "os/ports.h"

namespace pgdba::deploy {

// The first offset (0, 10, 20 …) at which every port of such a cluster is free; nullopt: none below 20000.
std::optional<int> first_free_offset(int nodes, const std::function<bool(uint16_t)>& is_free = os::port_is_free);

// Six free ports for etcd, without those in `avoid` (of other clusters that are stopped now). From 12379 upward, a
// little further for each offset, so that clusters that are made at the same time do not look at the same ports; all
// below the range that the kernel hands out to clients.
Result<void> choose_etcd_ports(ClusterFile& cluster, const std::set<uint16_t>& avoid,
                               const std::function<bool(uint16_t)>& is_free = os::port_is_free);

}  // namespace pgdba::deploy
