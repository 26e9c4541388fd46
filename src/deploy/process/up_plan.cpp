#include "deploy/process/up_plan.h"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "deploy/common/local_deployment.h"
#include "deploy/common/ports.h"
#include "deploy/common/programs.h"
#include "deploy/common/secrets.h"
#include "deploy/config/monitoring.h"
#include "deploy/process/up_monitoring.h"
#include "os/files.h"

namespace pgdba::deploy {

namespace {

// Programs and ports of a cluster that does not exist yet.
Outcome<ClusterFile> plan_new(const Context& context, const UpOptions& options, const std::string& root,
                              const os::Identity& identity) {
  int nodes = options.nodes.value_or(3);
  int offset = options.port_offset.value_or(0);
  ClusterFile plan = plan_cluster(options.name, root, nodes, offset);
  auto programs = find_postgres(options.pg_bin_dir);
  if (!programs) return std::unexpected(as_failure(programs.error()));
  if (auto known = check_known_pg_version(programs->major); !known) return std::unexpected(as_failure(known.error()));
  auto etcd = find_etcd();
  if (!etcd) return std::unexpected(as_failure(etcd.error()));
  if (auto supported = check_etcd_is_supported(*etcd); !supported) return std::unexpected(as_failure(supported.error()));
  plan.bin_dir = programs->bin_dir;
  plan.pg_major = programs->major;
  plan.etcd_program = *etcd;
  plan.retry_transactions = true;
  plan.current_reads = true;
  plan.secure_etcd = true;
  for (auto& member : plan.etcd) member.peer_tls = true;
  plan.profile = parse_profile(options.profile).value_or(Profile::fast);
  plan.socket_root = choose_socket_root(root, plan.nodes, identity.uid);
  plan.created = context.loop.wall_now();
  auto random = generate_secret();  // not secret here: only another one each time
  if (!random) return std::unexpected(as_failure(random.error()));
  plan.token = fmt::format("{}-{}", options.name, random->reveal().substr(0, 8));
  if (auto done = choose_etcd_ports(plan, registered_ports(context.registry)); !done) return std::unexpected(as_failure(done.error()));
  return plan;
}

// What was decided once is not changed by a later `up`: ports and members are in etcd and in every node's files.
Outcome<void> check_same(const ClusterFile& cluster, const UpOptions& options) {
  auto differs = [&](std::string_view flag, const auto& has, const auto& wanted) {
    return give_up(
        Exit::refused, fmt::format("cluster {} exists with {} {}, not {}", cluster.name, flag, has, wanted),
        fmt::format(
            "pgdba up --name {0}   to start it unchanged, or use another --name, or (deletes its data) pgdba down --name {0} --purge",
            cluster.name));
  };
  if (options.nodes && *options.nodes != static_cast<int>(cluster.nodes.size()))
    return differs("--nodes", cluster.nodes.size(), *options.nodes);
  if (options.port_offset && *options.port_offset != cluster.port_offset)
    return differs("--port-offset", cluster.port_offset, *options.port_offset);
  if (!options.profile.empty() && options.profile != to_string(cluster.profile))
    return differs("--profile", to_string(cluster.profile), options.profile);
  return {};
}

Failure closed_to(const os::Identity& identity, const std::string& root) {
  return {Exit::failed, fmt::format("a cluster started by root runs as user {}, who cannot access {}", identity.user, root),
          fmt::format("namei -l {}   shows which directory is inaccessible; or choose another --data-dir", root)};
}

}  // namespace

bool folder_is_free(const std::string& root) {
  auto left = os::list_folder(root);
  return std::ranges::all_of(left, [](const std::string& name) {
    return name == "lock" || (name.starts_with("cluster.json") && name.ends_with(".tmp"));
  });
}

Outcome<std::string> find_root(const Context& context, const UpOptions& options) {
  auto known = context.registry.read();
  if (!known) return std::unexpected(known.error());
  auto entry = std::ranges::find(*known, options.name, &Registered::name);
  if (entry != known->end() && !entry->managed) {
    return give_up(Exit::refused, fmt::format("{} is the name of an external cluster", options.name),
                   fmt::format("pgdba up --name OTHER   or   pgdba cluster forget --name {}", options.name));
  }
  std::string registered = entry == known->end() ? std::string() : entry->root;
  std::string wanted = options.data_dir.empty() ? std::string() : os::real_path(options.data_dir);
  if (!wanted.empty() && os::exists(wanted) && !os::is_folder(wanted))
    return give_up(Exit::usage, fmt::format("--data-dir {} is not a directory", options.data_dir));
  if (!registered.empty() && !wanted.empty() && registered != wanted &&
      os::exists(cluster_file_path(registered))) {
    return give_up(
        Exit::refused, fmt::format("cluster {} is in {}, not in {}", options.name, registered, wanted),
        fmt::format("pgdba up --name {0}   or another --name   or   pgdba down --name {0} --purge", options.name));
  }
  for (const Registered& other : *known) {
    auto inside = [](const std::string& one, const std::string& two) { return (one + "/").starts_with(two + "/"); };
    if (wanted.empty() || !other.managed || other.name == options.name || !os::exists(cluster_file_path(other.root))) continue;
    if (inside(wanted, other.root) || inside(other.root, wanted)) {
      return give_up(Exit::refused, fmt::format("{} and {} of cluster {} are nested: purging one would remove both", wanted, other.root, other.name),
                     "choose another --data-dir");
    }
  }
  if (!wanted.empty()) return wanted;
  return registered.empty() ? default_root(options.name) : registered;
}

Outcome<void> prepare_root(const std::string& root, const os::Identity& identity) {
  if (!identity.dropped) {
    if (auto done = os::make_private_folder(root); !done) return std::unexpected(as_failure(done.error()));
    return {};
  }
  if (!os::exists(root)) {
    // Given away before it has its name: another `up` at the same moment must not find it half made.
    std::string before = fmt::format("{}.{}.tmp", root, ::getpid());
    mode_t old = ::umask(022);
    auto made = os::make_private_folder(before);
    ::umask(old);
    if (!made) return std::unexpected(as_failure(made.error()));
    bool given = ::lchown(before.c_str(), identity.uid, identity.gid) == 0 && ::rename(before.c_str(), root.c_str()) == 0;
    Error problem = os::errno_error("cannot create " + root);
    if (!given) ::rmdir(before.c_str());
    if (!given && !os::exists(root)) return std::unexpected(as_failure(problem));
  }
  os::ActAs act(identity);
  struct stat info {};
  if (::eaccess(root.c_str(), R_OK | W_OK | X_OK) != 0 || ::stat(root.c_str(), &info) != 0)
    return std::unexpected(closed_to(identity, root));
  if (info.st_uid != identity.uid) {
    // An empty folder that the caller made for this is fine; anything else is somebody's.
    return give_up(Exit::refused,
                   fmt::format("{} belongs to uid {}, but the cluster would run as {}", root, info.st_uid, identity.user),
                   fmt::format("chown {}: {}   or choose another --data-dir", identity.user, root));
  }
  return {};
}

Outcome<void> check_ports(const Machine& machine) {
  const ClusterFile& cluster = machine.cluster();
  std::vector<std::string> taken;
  auto check = [&](const std::string& owner, uint16_t port) {
    if (os::port_is_free(port)) return;
    auto own = machine.processes(owner);
    auto find = [&] {
      os::ActAsCaller caller;  // root sees everybody
      return os::find_holder(port);
    };
    os::PortHolder holder = find();
    bool ours =
        holder.pid && std::ranges::any_of(own, [&](const os::ProcessStat& p) { return p.id.pid == *holder.pid; });
    if (!ours) taken.push_back(os::describe_holder(holder));
  };
  for (const auto& node : cluster.nodes) {
    check(node.name, node.pg_port);
    check(node.name, node.rest_port);
  }
  for (const auto& member : cluster.etcd) {
    check(member.name, member.client_port);
    check(member.name, member.peer_port);
  }
  if (cluster.pooler_port != 0) check(kPooler, cluster.pooler_port);
  if (cluster.monitoring) {
    check(kPrometheus, cluster.monitoring->prometheus_port);
    check(kPooler, cluster.monitoring->pooler_port);
    for (size_t i = 0; i < cluster.nodes.size(); ++i) check(exporter_name(cluster.nodes[i]), cluster.monitoring->exporter_ports.at(i));
  }
  if (taken.empty()) return {};
  auto offset = first_free_offset(static_cast<int>(cluster.nodes.size()));
  bool exists = os::exists(cluster_file_path(cluster.root));
  std::string next =
      exists   ? fmt::format("stop the process using the port, or create another cluster: pgdba up --name OTHER --port-offset {}",
                             offset.value_or(100))
      : offset ? fmt::format("pgdba up --port-offset {}   ({} is the first offset at which every port is free)",
                             *offset, *offset)
               : "free the port, then pgdba up";
  return give_up(Exit::failed, join(taken, "; "), next);
}

Outcome<UpPlan> plan_up(const Context& context, const UpOptions& options, const std::string& root,
                        const os::Identity& identity, bool assume_empty) {
  auto found = read_cluster_file(root);
  if (!found && found.error().code == Errc::denied && identity.dropped) return std::unexpected(closed_to(identity, root));
  if (!found && found.error().code != Errc::not_found) return std::unexpected(as_failure(found.error()));
  if (!found) {
    if (!assume_empty && !folder_is_free(root)) {
      return give_up(Exit::refused, fmt::format("{} is not empty and does not contain a pgdba cluster", root),
                     "pgdba up --data-dir DIR   with an empty or new directory");
    }
    auto made = plan_new(context, options, root, identity);
    if (!made) return std::unexpected(made.error());
    if (options.monitoring) {
      if (auto good = plan_monitoring(context, *made); !good) return std::unexpected(good.error());
    }
    return UpPlan{std::move(*made), true, true};
  }
  if (found->name != options.name) {
    return give_up(Exit::refused, fmt::format("{} holds cluster {}, not {}", root, found->name, options.name),
                   fmt::format("pgdba up --name {} --data-dir {}", found->name, root));
  }
  if (auto same = check_same(*found, options); !same) return std::unexpected(same.error());
  if (!options.pg_bin_dir.empty()) {
    auto programs = find_postgres(options.pg_bin_dir);
    if (!programs) return std::unexpected(as_failure(programs.error()));
    if (programs->major != found->pg_major) {
      return give_up(
          Exit::refused,
          fmt::format("the data was initialized by PostgreSQL {}, but {} has version {}", found->pg_major, programs->bin_dir, programs->version),
          "pgdba up without --pg-bin-dir");
    }
    found->bin_dir = programs->bin_dir;
  }
  if (options.monitoring) {
    if (auto good = plan_monitoring(context, *found); !good) return std::unexpected(good.error());
  }
  const bool never_ran = std::ranges::none_of(found->etcd, [&](const auto& member) { return os::exists(found->etcd_data(member.name)); });
  return UpPlan{std::move(*found), false, never_ran};
}

}  // namespace pgdba::deploy
