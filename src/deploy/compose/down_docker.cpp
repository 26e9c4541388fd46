// `pgdba down [--purge]` of containers: stopped in the order of processes (pooler, replicas, leader, etcd), so that nobody
// takes over from a leader that is leaving, then removed by `docker compose down`. Data is in volumes and stays; with --purge
// it goes, too, except for backups, and everything is looked for afterwards. .env stays: it is its owner's.
#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "deploy/compose/backup_volume.h"
#include "deploy/compose/compose_deployment.h"
#include "deploy/compose/containers.h"
#include "os/files.h"
#include "os/ports.h"

namespace pgdba::deploy {

namespace {

// Compose waits so long for a container to end by itself, then Docker kills it.
std::vector<std::string> with_patience(std::vector<std::string> command, double seconds) {
  command.insert(command.end(), {"--timeout", fmt::format("{:.0f}", seconds)});
  return command;
}

Outcome<void> stop_in_order(Context& context, const ComposeDeployment& deployment, const std::vector<Container>& containers, double seconds) {
  const ClusterFile& cluster = deployment.cluster();
  Rest rest(context.loop, deployment.target().credentials, deployment.target().tls);
  Sight sight = deployment.quick_status(rest, client::kSlowMemberTimeout).sight;
  std::vector<std::string> replicas, leaders, etcd, etcd_leader;
  for (const auto& node : cluster.nodes) (client::leads_or_is_primary(sight, node.name) ? leaders : replicas).push_back(node.name);
  for (const auto& member : cluster.etcd) etcd.push_back(member.name);
  // It would wait for seconds to hand over to others that are just leaving, too.
  if (std::string leader = etcd_leader_of(containers, etcd); !leader.empty()) {
    std::erase(etcd, leader);
    etcd_leader.push_back(leader);
  }
  for (std::vector<std::string> names : {std::vector<std::string>{cluster.compose->pooler}, replicas, leaders, etcd, etcd_leader}) {
    std::erase_if(names, [&](const std::string& name) {
      return std::ranges::none_of(containers, [&](const Container& c) { return c.service == name && (c.running() || c.paused()); });
    });
    if (names.empty()) continue;
    auto command = with_patience({"stop"}, seconds);
    command.insert(command.end(), names.begin(), names.end());
    DockerCall call = compose_call(cluster.compose->folder, cluster.compose->project, command);
    call.patience = from_seconds(seconds + 60);
    if (auto done = run_compose(call); !done) return done;
    context.progress.phase("stopped " + join(names, ", "));
  }
  return {};
}

// After the containers are removed. Returns the backup volume if it is kept.
Outcome<std::string> remove_volumes(const ClusterFile& cluster, std::string kept) {
  auto volumes = names_of("volume", cluster.compose->project);
  if (!volumes) return std::unexpected(docker_failure(volumes.error()));
  if (!kept.empty() && is_empty_volume(cluster, kept)) kept.clear();
  std::erase(*volumes, kept);
  if (volumes->empty()) return kept;
  volumes->insert(volumes->begin(), {"volume", "rm"});
  (void)ask_docker({.arguments = *volumes, .patience = 10min});  // look_for_rest() reports those that remain
  return kept;
}

// What is left of the project in the engine, as sentences.
Outcome<std::vector<std::string>> look_for_rest(const ClusterFile& cluster, bool purged, const std::string& kept) {
  std::vector<std::string> out;
  auto containers = containers_of(cluster.compose->project);
  if (!containers) return std::unexpected(docker_failure(containers.error()));
  for (const auto& container : *containers) out.push_back("container " + container.service);
  for (const char* kind : {"volume", "network"}) {
    auto names = purged ? names_of(kind, cluster.compose->project) : Result<std::vector<std::string>>{};
    if (!names) return std::unexpected(docker_failure(names.error()));
    std::erase(*names, kept);
    for (const std::string& name : *names) out.push_back(fmt::format("{} {}", kind, name));
  }
  return out;
}

}  // namespace

Done ComposeDeployment::down(Context& context, const DownOptions& options) const {
  Progress& progress = context.progress;
  const ClusterFile& cluster = this->cluster();
  const std::string &folder = cluster.compose->folder, &project = cluster.compose->project;
  if (auto there = check_docker(); !there) return std::unexpected(docker_failure(there.error()));
  auto containers = containers_of(cluster.compose->project);
  if (!containers) return std::unexpected(docker_failure(containers.error()));
  auto backups = find_backup_volume(project);
  if (!backups) return std::unexpected(docker_failure(backups.error()));
  if (!options.delete_volume.empty() && !backups->empty() && options.delete_volume != *backups)
    return give_up(Exit::usage, fmt::format("the backup volume of {} is {}, not {}", cluster.name, *backups, options.delete_volume));
  if (!options.delete_volume.empty()) backups->clear();
  const std::string except = backups->empty() ? "" : ", except for backups in " + *backups;
  if (progress.dry_run()) {
    progress.plan(fmt::format("would stop {} and remove its containers{}\n", cluster.name, options.purge ? " and its volumes with all data" + except : ""));
    return Exit::done;
  }
  if (options.purge) {
    auto sure = progress.confirm(
        fmt::format("This stops cluster {} and deletes all its data in Docker's volumes{}. Continue?", cluster.name, except));
    if (!sure) return std::unexpected(sure.error());
  }
  auto lock = lock_cluster(context.progress, cluster.root, 120s);
  if (!lock) return std::unexpected(lock.error());

  bool ran = !containers->empty();
  for (const auto& container : *containers) {
    if (!container.paused() || options.purge) continue;
    if (auto done = run_compose(compose_call(folder, project, {"unpause", container.service})); !done) return std::unexpected(done.error());
    progress.say(fmt::format("{} was frozen: thawed", container.service));
  }
  // What is about to be deleted need not be closed first.
  if (!options.purge) {
    if (auto done = stop_in_order(context, *this, *containers, options.timeout_s); !done) return std::unexpected(done.error());
  }
  // `down --volumes` would delete the backups. `rm --volumes` deletes only anonymous volumes.
  std::vector<std::vector<std::string>> commands = {with_patience({"down"}, options.purge ? 0 : options.timeout_s)};
  if (options.purge) commands.insert(commands.begin(), {with_patience({"stop"}, 0), {"rm", "--force", "--volumes"}});
  for (std::vector<std::string>& command : commands) {
    command.insert(command.begin(), {"--profile", "monitoring"});  // else its containers stay, and the network with them
    DockerCall call = compose_call(folder, project, command);
    call.patience = from_seconds(options.timeout_s + 120);
    if (auto done = run_compose(call); !done) return std::unexpected(done.error());
  }
  const Outcome<std::string> kept = options.purge ? remove_volumes(cluster, *backups) : std::string();
  if (!kept) return std::unexpected(kept.error());
  if (ran) progress.phase(options.purge ? "removed the containers, the network and the data volumes" : "removed the containers and the network");

  auto left = look_for_rest(cluster, options.purge, *kept);
  if (!left) return std::unexpected(left.error());
  // Containers of another engine than the one that was asked (DOCKER_HOST) hold them still.
  for (uint16_t port : cluster.ports()) {
    if ((options.purge || !ran) && !os::port_is_free(port)) left->push_back(os::describe_holder(os::find_holder(port)));
  }
  if (!left->empty()) {
    return give_up(Exit::partly, "could not remove everything: " + join(*left, "; "),
                   fmt::format("pgdba down{}{}", target().flag(), options.purge ? " --purge" : ""));
  }
  if (!options.purge) {
    progress.say(ran ? fmt::format("{} is down; its data is in Docker's volumes {}_*", cluster.name, cluster.compose->project)
                     : fmt::format("{} is already down", cluster.name));
    return Exit::done;
  }
  if (auto done = os::remove_tree(cluster.root); !done) return std::unexpected(as_failure(done.error()));
  if (auto done = context.registry.remove(cluster.name); !done) return std::unexpected(done.error());
  std::string env = env_file_path(folder);
  progress.say(fmt::format("{} was removed: no containers, networks, {}volumes or open ports ({} checked) remain{}", cluster.name,
                           kept->empty() ? "" : "data ", cluster.ports().size(), os::exists(env) ? "; " + env + " was kept" : ""));
  if (!kept->empty()) progress.say(fmt::format("The backups are kept in volume {0}. To delete them: docker volume rm {0}", *kept));
  return Exit::done;
}

}  // namespace pgdba::deploy
