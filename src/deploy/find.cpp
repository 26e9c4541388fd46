// The factory of Deployment.
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>

#include "base/text.h"
#include "deploy/clusters.h"
#include "deploy/compose/compose_deployment.h"
#include "deploy/needs_root.h"
#include "deploy/process/process_deployment.h"
#include "deploy/server/node_common.h"
#include "deploy/server/server_deployment.h"

namespace pgdba::deploy {

namespace {

using Opened = Outcome<std::shared_ptr<Deployment>>;

Opened open_local(const Registered& entry) {
  auto identity = identity_at(entry.root);
  if (!identity) return std::unexpected(identity.error());
  os::ActAs act(*identity);
  auto cluster = read_cluster_file(entry.root);
  if (!cluster) {
    bool gone = cluster.error().code == Errc::not_found;
    return give_up(
        Exit::failed,
        gone ? fmt::format("cluster {} is registered, but {} contains no cluster", entry.name, entry.root)
             : cluster.error().text,
        gone ? fmt::format("pgdba up --name {}   or   pgdba cluster forget --name {}", entry.name, entry.name) : "");
  }
  if (cluster->compose) return std::make_shared<ComposeDeployment>(*cluster, *identity);
  return std::make_shared<ProcessDeployment>(*cluster, *identity);
}

Opened open_external(const Context& context, const Registered& entry) {
  auto credentials = context.registry.credentials(entry.name.empty() ? "*" : entry.name);
  if (!credentials) return std::unexpected(credentials.error());
  ExternalDeployment external(
      {entry.name, entry.scope, entry.system_identifier, entry.members, entry.cacert, *credentials, {}}, entry.pg_host,
      entry.pg_port);
  // The cluster of this server can be registered too. Its certificate authority identifies it.
  if (const auto node = read_node_file(entry.scope)) {
    const auto authority = os::read_file(node->authority_certificate());
    if (authority && *authority == os::read_file(entry.cacert).value_or(""))
      return std::make_shared<ServerDeployment>(*node, std::move(external));
  }
  return std::make_shared<ExternalDeployment>(std::move(external));
}

Opened with_tls(Opened opened, const std::string& cacert) {
  if (!opened) return opened;
  Target& target = (*opened)->target();
  if (!cacert.empty()) target.cacert = cacert;
  std::string problem;
  target.tls = client::tls_for(target.endpoints(), target.cacert, problem);
  if (!problem.empty()) return give_up(Exit::usage, problem);
  return opened;
}

Opened by_name(const Context& context, const std::vector<Registered>& known, const std::string& name) {
  auto found = std::ranges::find(known, name, &Registered::name);
  if (found != known.end()) return found->managed ? open_local(*found) : open_external(context, *found);
  // The registry may be lost or belong to another HOME, so the cluster's directory decides whether it exists.
  std::string root = default_root(name);
  if (!problem_with_name(name) && os::exists(cluster_file_path(root))) {
    Registered entry;
    entry.name = name;
    entry.root = root;
    return open_local(entry);
  }
  // A cluster that this server belongs to needs no registration.
  const auto here = clusters_here();
  if (std::ranges::find(here, name) != here.end()) {
    auto node = read_node_file(name);
    if (!node) return std::unexpected(as_failure(node.error()));
    return std::make_shared<ServerDeployment>(*node, ExternalDeployment(node_target(*node)));
  }
  std::vector<std::string> names = here;
  for (const Registered& entry : known) names.push_back(entry.name);
  auto guess = nearest(name, names);
  std::string text = fmt::format("no cluster is named {}", name);
  if (guess) text += fmt::format("; did you mean {}?", *guess);
  if (!guess) text += "; a cluster that was created with sudo is visible only with sudo";
  return give_up(Exit::usage, text, names.empty() ? "pgdba up" : "pgdba cluster list");
}

}  // namespace

Selection select_cluster(const Context& context, const std::string& name) {
  const auto is_other = [&](const std::string& other) { return other != name; };
  const auto known = context.registry.read();
  const auto here = clusters_here();
  Selection out{{name, {}, {}}};
  out.needs_name =
      std::ranges::any_of(here, is_other) || (known && std::ranges::any_of(*known, is_other, &Registered::name));
  out.needs_cluster = here.size() > 1 && std::ranges::count(here, name) > 0;
  context.on_select(out);
  return out;
}

// Follows by_name(): the caller's own cluster hides one of this server, which sudo would select instead.
bool needs_root(const client::Registry& registry, const std::string& name) {
  if (name.empty()) return false;
  if (::getuid() == 0 && std::getenv("SUDO_USER") != nullptr) return true;
  const auto known = registry.read();
  if (known && std::ranges::contains(*known, name, &Registered::name)) return false;
  return std::ranges::contains(clusters_here(), name) && !os::exists(cluster_file_path(default_root(name)));
}

void select_server_cluster(const Context& context, const std::string& name) {
  const auto here = clusters_here();
  if (!name.empty() || here.size() == 1) select_cluster(context, name.empty() ? here.front() : name);
}

Opened find_deployment(const Context& context, const TargetOptions& options) {
  if (!options.patroni_url.empty()) {
    if (!options.name.empty()) return give_up(Exit::usage, "--name and --patroni-url cannot be used together");
    auto endpoints = client::parse_endpoints(options.patroni_url);
    if (!endpoints) return std::unexpected(endpoints.error());
    context.on_select({{{}, join(*endpoints, ","), options.cacert}});
    Registered unnamed;
    for (std::string& endpoint : *endpoints) unnamed.members.push_back({"", std::move(endpoint)});
    return with_tls(open_external(context, unnamed), options.cacert);
  }
  auto known = context.registry.read();
  if (!known) return std::unexpected(known.error());
  std::string name = options.name;
  // A server means its own cluster, also while a restored one runs beside it.
  const auto here = clusters_here();
  if (name.empty() && here.size() == 1 && std::ranges::all_of(*known, &Registered::managed)) name = here.front();
  if (name.empty() && known->size() == 1) name = known->front().name;
  if (name.empty() && known->empty() && here.empty()) {
    if (!os::exists(cluster_file_path(default_root(UpOptions().name)))) {
      return give_up(
          Exit::usage, "no cluster is registered",
          "pgdba up   (creates one on this machine)   or   sudo pgdba node create --cluster NAME   (on the first of "
          "several servers)   or   pgdba cluster connect --name N --patroni-url URL");
    }
    name = UpOptions().name;
  }
  if (name.empty()) {
    std::vector<std::string> names;
    for (const Registered& entry : *known) names.push_back(entry.name);
    for (const std::string& own : here) {
      if (std::ranges::count(names, own) == 0) names.push_back(own);
    }
    return give_up(Exit::usage, fmt::format("several clusters are registered ({}); specify one", join(names, ", ")),
                   "the same command with --name " + names.front());
  }
  const Selection selection = select_cluster(context, name);
  auto found = by_name(context, *known, name);
  if (!found) return found;
  (*found)->target().named_explicitly = selection.needs_name || known->size() + here.size() > 1;
  return with_tls(std::move(found), options.cacert);
}

Opened find_server_deployment(const NodeOptions& options) {
  const auto node = find_node(options);
  if (!node) return std::unexpected(node.error());
  Target target = node_target(*node);
  target.named_explicitly = true;
  return std::make_shared<ServerDeployment>(*node, ExternalDeployment(std::move(target)));
}

Outcome<os::Identity> identity_at(const std::string& root) {
  // PostgreSQL's processes never run as root, so a cluster file of root's is of containers.
  struct stat info{};
  if (::getuid() == 0 && ::lstat(cluster_file_path(root).c_str(), &info) == 0 && info.st_uid == 0)
    return os::current_identity();
  auto identity = os::choose_identity(root);
  if (!identity) return std::unexpected(as_failure(identity.error()));
  return *identity;
}

}  // namespace pgdba::deploy
