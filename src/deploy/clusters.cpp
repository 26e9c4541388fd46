#include "deploy/clusters.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "deploy/compose/compose_deployment.h"
#include "deploy/process/process_deployment.h"
#include "deploy/server/node_common.h"

namespace pgdba::deploy {

namespace {

// Asked for, or what the cluster of this name is.
Outcome<bool> in_containers(const Context& context, const UpOptions& options) {
  if (options.docker) return true;
  auto known = context.registry.read();
  if (!known) return std::unexpected(known.error());
  auto entry = std::ranges::find(*known, options.name, &Registered::name);
  bool docker = entry != known->end() && !entry->compose.empty();
  if (!docker && !options.compose_dir.empty())
    return give_up(Exit::usage, "--compose-dir requires --docker",
                   "pgdba up --docker --compose-dir " + options.compose_dir);
  return docker;
}

}  // namespace

Done up(Context& context, const UpOptions& options) {
  if (!problem_with_name(options.name)) select_cluster(context, options.name);
  auto containers = in_containers(context, options);
  if (!containers) return std::unexpected(containers.error());
  if (*containers && options.monitoring)
    return give_up(Exit::usage, "--monitoring is not supported for a cluster in containers",
                   "in the directory of docker-compose.yml: docker compose --profile monitoring up -d");
  if (*containers) return up_docker(context, options);
  return up_processes(context, options);
}

Done down(Context& context, const DownOptions& options) {
  const auto deployment = find_deployment(context, options.target);
  if (deployment) return (*deployment)->down(context, options);
  const std::string& name = options.target.name;
  if (options.purge && !problem_with_name(name) && has_unfinished_restore(default_root(name)))
    return purge_unfinished_restore(context, default_root(name));
  return forget_unmade(context, options, deployment.error());
}

Outcome<std::vector<ClusterListing>> list_clusters(const Context& context) {
  const auto known = context.registry.read();
  if (!known) return std::unexpected(known.error());
  std::vector<ClusterListing> out;
  for (const Registered& entry : *known) {
    const std::string& scope = entry.managed && entry.compose.empty() ? entry.name : entry.scope;
    ClusterListing item{entry.name, entry.kind(), scope, entry.managed, {}, {}, {}, {}, entry.added};
    for (const auto& member : entry.members) {
      if (!member.endpoint.empty()) item.endpoints.push_back(member.endpoint);
    }
    if (entry.managed) item.data_dir = entry.root;
    if (!entry.compose.empty()) item.compose_dir = entry.compose;
    item.location = item.compose_dir.value_or(item.data_dir.value_or(join(item.endpoints, " ")));
    out.push_back(std::move(item));
  }
  for (const std::string& name : clusters_here()) {
    if (std::ranges::count(*known, name, &Registered::name) > 0) continue;  // --name selects the registered one
    if (const auto node = read_node_file(name)) {
      out.push_back(
          {name, "server", name, false, node->directory(), node->state(), {}, node_target(*node).endpoints(), {}});
    } else {
      context.progress.warn(node.error().text);
    }
  }
  std::ranges::sort(out, {}, &ClusterListing::name);
  return out;
}

Done forget(Context& context, const std::string& name) {
  auto known = context.registry.read();
  if (!known) return std::unexpected(known.error());
  auto entry = std::ranges::find(*known, name, &Registered::name);
  if (entry == known->end()) {
    if (std::ranges::count(clusters_here(), name) > 0)
      return give_up(Exit::usage, name + " is not registered: it is listed because this server belongs to it",
                     fmt::format("sudo pgdba node leave --cluster {}   removes this server and its data", name));
    std::vector<std::string> names;
    for (const Registered& other : *known) names.push_back(other.name);
    auto guess = nearest(name, names);
    return give_up(
        Exit::usage,
        fmt::format("no cluster is named {}{}", name, guess ? fmt::format("; did you mean {}?", *guess) : ""),
        "pgdba cluster list");
  }
  // Forgetting a cluster of this machine would leave processes and data that no command finds any more.
  if (entry->managed && os::exists(entry->root + "/cluster.json")) {
    return give_up(Exit::refused,
                   fmt::format("{} was created on this machine by `pgdba up` and its data is in {}", name,
                               entry->compose.empty() ? entry->root : "the volumes of " + entry->compose),
                   fmt::format("pgdba down --name {} --purge", name));
  }
  if (context.progress.dry_run()) {
    context.progress.plan(fmt::format("would remove {} from the cluster list\n", name));
    return Exit::done;
  }
  auto removed = context.registry.remove(name);
  if (!removed) return std::unexpected(removed.error());
  context.progress.say(
      fmt::format("{} was removed from the cluster list; nothing was changed in the cluster itself", name));
  return Exit::done;
}

}  // namespace pgdba::deploy
