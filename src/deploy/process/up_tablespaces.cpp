#include "deploy/process/up_tablespaces.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "deploy/process/tablespaces.h"

namespace pgdba::deploy {

Outcome<void> part_tablespaces(const Progress& progress, const Machine& machine) {
  const ClusterFile& cluster = machine.cluster();
  const SharedTablespaces shared = find_shared_tablespaces(cluster);
  if (shared.directories.empty()) return {};
  const std::string where = join(shared.directories, ", ");
  const bool runs =
      std::ranges::any_of(cluster.nodes, [&](const auto& node) { return !machine.processes(node.name).empty(); });
  if (runs) {
    progress.warn(fmt::format(
        "the nodes of {0} share a tablespace directory ({1}) and overwrite each other's pages; to separate them: "
        "pgdba down --name {0} && pgdba up --name {0}",
        cluster.name, where));
    return {};
  }
  if (shared.keeper.empty()) {
    progress.warn(
        fmt::format("the nodes of {0} share a tablespace directory ({1}), and the last primary cannot be determined "
                    "from their files; "
                    "once there is a leader, "
                    "run for each replica: pgdba cluster reinit NODE --name {0}",
                    cluster.name, where));
    return {};
  }
  if (auto done = order_own_tablespaces(cluster, shared); !done) return std::unexpected(as_failure(done.error()));
  progress.say(fmt::format(
      "tablespaces in {} were shared by all nodes: {} keeps them, {} {} cloned again with directories of {} own", where,
      shared.keeper, join(shared.others, " and "), shared.others.size() == 1 ? "is" : "are",
      shared.others.size() == 1 ? "its" : "their"));
  return {};
}

}  // namespace pgdba::deploy
