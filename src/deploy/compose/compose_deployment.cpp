#include "deploy/compose/compose_deployment.h"

#include <fmt/format.h>

#include <algorithm>

#include "deploy/compose/containers.h"

namespace pgdba::deploy {

namespace {

// Translates Docker's container state. For a node, its REST status is more informative than its health check.
std::string state_of(const Container* container, bool node = false) {
  if (!container) return "down";
  if (container->paused()) return "frozen";
  if (container->state == "exited" || container->state == "created") return "stopped";
  if (!container->running()) return "crashed";
  if (node || container->well()) return "running";
  return container->status.find("(unhealthy)") != std::string::npos ? "unhealthy" : "starting";
}

MachineSight look_at_containers(const ClusterFile& cluster, const std::vector<Container>& containers) {
  MachineSight out;
  out.manager = "containers of " + cluster.compose->folder;
  out.pooler_port = cluster.pooler_port;
  auto find = [&](const std::string& service) {
    auto found = std::ranges::find(containers, service, &Container::service);
    return found == containers.end() ? nullptr : &*found;
  };
  for (const auto& node : cluster.nodes) out.nodes.push_back({node.name, {}, state_of(find(node.name), true), 0, {}});
  for (const auto& member : cluster.etcd) {
    std::string state = state_of(find(member.name));
    out.etcd.push_back({member.name, {}, {}, state == "running", false, state, {}});
  }
  out.pooler = {cluster.compose->pooler, {}, state_of(find(cluster.compose->pooler)), 0, {}};
  return out;
}

}  // namespace

std::vector<std::string> ComposeDeployment::services() const {
  std::vector<std::string> out;
  for (const auto& node : cluster().nodes) out.push_back(node.name);
  for (const auto& member : cluster().etcd) out.push_back(member.name);
  out.push_back(cluster().compose->pooler);
  return out;
}

FullSight ComposeDeployment::status(Rest& rest, Duration timeout) const {
  const auto containers = containers_of(cluster().compose->project);
  if (!containers) {
    FullSight out = quick_status(rest, timeout);
    out.machine_unknown = containers.error().text;
    return out;
  }
  FullSight out = query_members(rest, timeout, look_at_containers(cluster(), *containers));
  add_service_problems(out);
  return out;
}

Hints ComposeDeployment::hints(const std::string& service) const {
  Hints out = LocalDeployment::hints(service);
  out.disk_usage = "docker system df";
  out.disable_recovery = fmt::format("set TRANSACTION_RECOVERY=off in {}, then: {}",
                                     env_file_path(cluster().compose->folder), out.start_cluster);
  return out;
}

Outcome<PsqlLaunch> ComposeDeployment::psql(Context&) const {
  return PsqlLaunch{*connections()};
}

Outcome<std::shared_ptr<PasswordHosts>> ComposeDeployment::password_hosts() const {
  return give_up(Exit::refused, "the containers read their passwords from .env, and must be recreated to change them",
                 fmt::format("\\password ROLE in psql, set the same passwords in {}/.env, then: pgdba up{}",
                             cluster().compose->folder, target().flag()));
}

Outcome<PasswordStore> ComposeDeployment::password_store() const {
  return give_up(
      Exit::refused, "the containers read their passwords from .env",
      fmt::format("set the new password in {}/.env, then: pgdba up{}", cluster().compose->folder, target().flag()));
}

Outcome<std::vector<std::string>> ComposeDeployment::log_sources(const std::vector<std::string>& wanted) const {
  std::vector<std::string> names = wanted;
  std::ranges::replace(names, std::string(kPooler), cluster().compose->pooler);
  return select_services(services(), names, "the cluster has no container");
}

BackupEnvironment ComposeDeployment::backup_environment() const {
  return {"/backup", env_file_path(cluster().compose->folder), cluster().root, identity()};
}

}  // namespace pgdba::deploy
