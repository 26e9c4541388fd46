#include "deploy/new_cluster.h"

#include <fmt/format.h>

#include "deploy/clusters.h"
#include "deploy/common/local_deployment.h"
#include "deploy/common/ports.h"

namespace pgdba::deploy {

Outcome<void> place_new_cluster(const Context& context, UpOptions& cluster) {
  if (auto problem = problem_with_name(cluster.name))
    return give_up(Exit::usage, fmt::format("--as {} {}", cluster.name, *problem), "pgdba restore --help");
  if (find_deployment(context, {cluster.name, {}, {}})) return name_is_taken(cluster.name);
  if (cluster.port_offset) return {};
  const std::set<uint16_t> reserved = registered_ports(context.registry);
  cluster.port_offset = first_free_offset(
      cluster.nodes.value_or(3), [&](uint16_t port) { return !reserved.contains(port) && os::port_is_free(port); });
  if (cluster.port_offset) return {};
  return give_up(Exit::failed, "no free ports for another cluster", "the same command with --port-offset N");
}

std::unexpected<Failure> name_is_taken(const std::string& name) {
  return give_up(Exit::refused, fmt::format("cluster {} already exists", name), "the same command with another --as");
}

void say_last_transaction(Progress& progress, const std::optional<WallTime>& time) {
  progress.phase(time ? "the last restored transaction completed at " + backup::format_here(*time)
                      : "no transaction was replayed after the start of the backup");
}

}  // namespace pgdba::deploy
