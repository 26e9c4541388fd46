#include "deploy/common/ports.h"

#include <fmt/format.h>

#include <algorithm>

namespace pgdba::deploy {

std::optional<int> first_free_offset(int nodes, const std::function<bool(uint16_t)>& is_free) {
  for (int offset = 0; offset < 20000; offset += 10) {
    ClusterFile plan = plan_cluster("x", "/", nodes, offset);
    bool free = is_free(plan.pooler_port) && std::ranges::all_of(plan.nodes, [&](const ClusterFile::Node& node) {
                  return is_free(node.pg_port) && is_free(node.rest_port);
                });
    if (free) return offset;
  }
  return std::nullopt;
}

Result<void> choose_etcd_ports(ClusterFile& cluster, const std::set<uint16_t>& avoid,
                               const std::function<bool(uint16_t)>& is_free) {
  std::set<uint16_t> taken = avoid;
  for (const auto& node : cluster.nodes) taken.insert({node.pg_port, node.rest_port});
  taken.insert(cluster.pooler_port);
  constexpr uint32_t end = 32768;
  uint32_t next = 12379 + 6 * (static_cast<uint32_t>(cluster.port_offset) / 10 % 400);
  auto take = [&]() -> uint16_t {
    for (; next < end; ++next) {
      auto port = static_cast<uint16_t>(next);
      if (taken.contains(port) || !is_free(port)) continue;
      ++next;
      return port;
    }
    return 0;
  };
  for (auto& member : cluster.etcd) {
    member.client_port = take();
    member.peer_port = take();
    if (member.peer_port == 0)
      return fail(Errc::invalid, fmt::format("no free port for etcd between 12379 and {}", end));
  }
  return {};
}

}  // namespace pgdba::deploy
