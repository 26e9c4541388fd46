#include "deploy/common/local_deployment.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "deploy/common/etcd_tls.h"
#include "deploy/server/node_file.h"
#include "wire/health.h"

namespace pgdba::deploy {

namespace {

Target managed_target(const ClusterFile& cluster) {
  Target out;
  out.name = cluster.name;
  out.scope = cluster.compose ? cluster.compose->scope : cluster.name;
  for (const auto& node : cluster.nodes) out.members.push_back({node.name, cluster.rest_url(node)});
  if (auto secret = read_rest_secret(cluster))
    out.credentials = {cluster.compose ? cluster.compose->rest_user : kRestUser, std::move(*secret)};
  return out;
}

// The process table knows why a member is silent.
void explain_silence(Sight& status, const MachineSight& machine) {
  for (MemberSight& member : status.members) {
    auto node = std::ranges::find(machine.nodes, member.name, &MachineSight::Part::name);
    if (node == machine.nodes.end() || member.status) continue;
    std::string before = member.state;
    if (!node->running()) {
      // Its key in etcd, which other members still report, is outdated.
      member.role.reset();
      member.timeline.reset();
      member.lsn.reset();
      member.received.reset();
      member.lag_bytes.reset();
      member.lag_seconds.reset();
      member.sync_state.reset();
      member.pending_restart.reset();
    }
    if (!node->running()) {
      member.state = node->state;
    } else if (member.state == "missing") {
      member.state = status.answers > 0 ? "starting" : "unreachable";
    }
    if (member.state == before) continue;
    // Whatever was wrong with it by what others still read about it.
    std::erase_if(status.conditions, [&](const model::Condition& condition) {
      return condition.member == member.name && condition.is_any_of({"member_down", "not_streaming", "wrong_timeline"});
    });
    status.conditions.push_back(model::condition("member_down", member.name, member.state, ""));
  }
}

}  // namespace

LocalDeployment::LocalDeployment(ClusterFile cluster, os::Identity identity)
    : Deployment(managed_target(cluster), std::move(identity)), cluster_(std::move(cluster)) {}

FullSight LocalDeployment::query_members(Rest& rest, Duration timeout, std::optional<MachineSight> machine) const {
  Target running = target();
  for (auto& member : running.members) {
    const auto is_stopped = [&](const MachineSight::Part& node) { return node.name == member.name && !node.running(); };
    if (machine && std::ranges::any_of(machine->nodes, is_stopped)) member.endpoint.clear();
  }
  FullSight out{client::observe(rest, running, timeout), std::move(machine), {}, true};
  out.sight.stopped = out.sight.answers == 0 &&
                      (!out.machine || std::ranges::none_of(out.machine->nodes, &MachineSight::Part::running));
  for (MemberSight& member : out.sight.members) {
    const auto* node = cluster_.find_node(member.name);
    if (!node) continue;
    member.endpoint = cluster_.rest_url(*node);
    // Containers publish names that resolve only in their network.
    if (member.host.empty() || cluster_.compose) member.host = "127.0.0.1";
    if (!member.port || cluster_.compose) member.port = node->pg_port;
    if (!member.status && member.state != "missing") member.state = "unreachable";
  }
  if (out.machine) explain_silence(out.sight, *out.machine);
  return out;
}

void LocalDeployment::add_service_problems(FullSight& full) {
  const MachineSight& machine = *full.machine;
  std::vector<wire::EtcdMemberState> etcd;
  for (const EtcdSight& member : machine.etcd) {
    const char* fault = member.responds ? "without a leader" : "not responding";
    etcd.push_back({member.name, member.healthy ? "" : member.state == "running" ? fault : member.state});
  }
  full.sight.conditions.append_range(wire::etcd_conditions(etcd));
  if (const auto& pooler = machine.pooler; pooler && !pooler->running())
    full.sight.conditions.push_back(model::condition("pooler_down", "", pooler->state, "").about(pooler->name));
}

Hints LocalDeployment::hints(const std::string& service) const {
  Hints out;
  out.start = "pgdba start " + service + target().flag();
  out.logs = "pgdba logs " + service + target().flag();
  out.start_cluster = "pgdba up --name " + cluster_.name;
  out.check_etcd = "pgdba logs" + target().flag();
  out.fix_credentials = out.start_cluster + "   rewrites the credentials";
  return out;
}

LocalFiles LocalDeployment::files() const {
  LocalFiles out;
  out.passfile = cluster_.passfile();
  out.secrets_dir = cluster_.secrets();
  return out;
}

Urls LocalDeployment::urls(const Sight&) const {
  return connections()->urls();
}

Outcome<Connections> LocalDeployment::connections() const {
  Connections out;
  for (const auto& node : cluster_.nodes) out.members.push_back(superuser_at(cluster_, node.pg_port));
  if (cluster_.pooler_port != 0) out.poolers.push_back(superuser_at(cluster_, cluster_.pooler_port));
  if (const auto& monitoring = cluster_.monitoring)
    out.extra_variables.emplace_back("PGDBA_PROMETHEUS_URL",
                                     fmt::format("http://127.0.0.1:{}", monitoring->prometheus_port));
  // Not for other clusters: etcdctl rejects an option such as --endpoints if its variable is also set.
  if (cluster_.secure_etcd) {
    std::vector<std::string> endpoints;
    for (const auto& member : cluster_.etcd) endpoints.push_back(cluster_.client_url(member));
    const auto tls = etcd_tls_files(cluster_);
    out.extra_variables.insert(out.extra_variables.end(),
                               {{"ETCDCTL_ENDPOINTS", join(endpoints, ",")},
                                {"ETCDCTL_CACERT", tls.ca},
                                {"ETCDCTL_CERT", tls.certificate},
                                {"ETCDCTL_KEY", tls.key},
                                {"PATRONICTL_CONFIG_FILE", cluster_.yaml(cluster_.nodes.front().name)}});
  }
  return out;
}

ConnectionInfo LocalDeployment::member_connection(const Sight& status, size_t index) const {
  const std::string& name = status.members[index].name;
  const auto* node = cluster_.find_node(name);
  if (!node) return {name, {}, {}, "the member was not created by `pgdba up`"};
  const std::string command = status.leader == name ? fmt::format("pgdba psql{} --", target().flag())
                                                    : fmt::format("PGPASSFILE={} psql -h 127.0.0.1 -p {} -U postgres",
                                                                  cluster_.passfile(), node->pg_port);
  return {name, superuser_at(cluster_, node->pg_port), command, {}};
}

BackupEnvironment LocalDeployment::backup_environment() const {
  return {{}, {}, cluster_.root, identity()};
}

Outcome<std::vector<std::string>> LocalDeployment::select_services(const std::vector<std::string>& all,
                                                                   const std::vector<std::string>& wanted,
                                                                   const char* unknown) const {
  if (wanted.empty()) return all;
  std::vector<std::string> out;
  for (const std::string& name : wanted) {
    if (name == "etcd") {
      for (const auto& member : cluster_.etcd) out.push_back(member.name);
    } else if (std::ranges::find(all, name) != all.end()) {
      out.push_back(name);
    } else {
      const auto guess = nearest(name, all);
      return give_up(Exit::usage, fmt::format("{} {}{}", unknown, name, guess ? "; did you mean " + *guess + "?" : ""),
                     "one of: etcd, " + join(all, ", "));
    }
  }
  return out;
}

net::PgTarget superuser_at(const ClusterFile& cluster, uint16_t port) {
  net::PgTarget out;
  out.host = "127.0.0.1";
  out.port = port;
  out.user = kSuperuser;
  out.passfile = cluster.passfile();
  out.application_name = "pgdba_probe";
  out.sslmode = "disable";
  return out;
}

Outcome<os::FileLock> lock_cluster(const Progress& progress, const std::string& root, Duration timeout) {
  auto lock = os::FileLock::take(root + "/lock", timeout, [&](pid_t pid) {
    progress.say(fmt::format("waiting for another pgdba command (process {})", pid));
  });
  if (!lock) return std::unexpected(as_failure(lock.error()));
  return std::move(*lock);
}

std::set<uint16_t> registered_ports(const client::Registry& registry) {
  std::set<uint16_t> out;
  for (const Registered& entry : registry.read().value_or(std::vector<Registered>())) {
    const auto cluster = entry.managed ? read_cluster_file(entry.root) : fail(Errc::not_found, "");
    if (cluster) std::ranges::copy(cluster->ports(), std::inserter(out, out.end()));
  }
  return out;
}

bool several_known(const Context& context) {
  const auto known = context.registry.read();
  return known && known->size() + clusters_here().size() > 1;
}

}  // namespace pgdba::deploy
