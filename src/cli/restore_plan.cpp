#include "cli/restore_plan.h"

#include <fmt/format.h>

#include <set>

#include "cli/up_plan.h"
#include "local/ports.h"
#include "os/files.h"

namespace pgdba::cli {

namespace {

// Ports that nobody listens on, nor a cluster of ours that is down now.
Outcome<int> choose_offset(const Context& context, int nodes) {
  std::set<uint16_t> known;
  if (auto clusters = context.registry.read()) {
    for (const Registered& entry : *clusters) {
      auto other = entry.managed ? local::read_cluster_file(entry.root) : fail(Errc::not_found, "");
      if (!other) continue;
      for (uint16_t port : other->ports()) known.insert(port);
    }
  }
  auto offset =
      local::first_free_offset(nodes, [&](uint16_t port) { return !known.contains(port) && os::port_is_free(port); });
  if (!offset)
    return give_up(Exit::failed, "no free ports for another cluster", "the same command with --port-offset N");
  return *offset;
}

// A restore that was killed leaves no cluster, only its folder.
void remove_leftover(const std::string& root, const std::string& work) {
  if (!os::exists(work + "/pgbackrest.conf") || os::exists(local::cluster_file_path(root))) return;
  auto lock = os::FileLock::take(root + "/lock", 1s);
  if (!lock) return;
  for (const std::string& name : os::list_folder(root)) {
    if (name != "lock") (void)os::remove_tree(root + "/" + name);
  }
}

tl::unexpected<Failure> name_is_taken(const std::string& name) {
  return give_up(Exit::refused, fmt::format("cluster {} already exists", name),
                 fmt::format("pgdba restore … --as OTHER   or   pgdba down --name {} --purge", name));
}

}  // namespace

Outcome<UpOptions> new_cluster(const Context& context, const RestoreOptions& options, const Origin& origin) {
  UpOptions out;
  out.name = options.as.empty() ? origin.name + "-restored" : options.as;
  if (auto problem = local::problem_with_name(out.name))
    return give_up(Exit::usage, fmt::format("--as {} {}", out.name, *problem), "pgdba restore --help");
  if (find_target(context, {out.name, {}, {}})) return name_is_taken(out.name);
  out.data_dir = options.data_dir;
  out.timeout_s = options.timeout_s;
  // Beside a cluster of several servers more nodes would only be more copies on the disk of this one.
  out.nodes = origin.target ? 1 : 3;
  if (origin.target && origin.target->local) {
    out.nodes = static_cast<int>(origin.target->local->nodes.size());
    out.pg_bin_dir = origin.target->local->bin_dir;
    if (!origin.target->in_containers()) out.profile = local::to_string(origin.target->local->profile);
  }
  if (const std::string debian = fmt::format("/usr/lib/postgresql/{}/bin", origin.catalog.stanza.postgres);
      out.pg_bin_dir.empty() && os::is_folder(debian))
    out.pg_bin_dir = debian;
  auto offset = options.port_offset >= 0 ? Outcome<int>(options.port_offset) : choose_offset(context, *out.nodes);
  if (!offset) return tl::unexpected(offset.error());
  out.port_offset = *offset;
  return out;
}

Outcome<local::ClusterFile> plan_restore(Context& context, const RestoreOptions& options, const Origin& origin) {
  const auto wanted = new_cluster(context, options, origin);
  if (!wanted) return tl::unexpected(wanted.error());
  auto root = find_root(context, *wanted);
  if (!root) return tl::unexpected(root.error());
  if (auto problem = local::problem_with_root(*root))
    return give_up(Exit::usage, fmt::format("{} {}", *root, *problem), "another --data-dir");
  {
    const os::ActAs act(origin.identity);
    if (os::exists(local::cluster_file_path(*root))) return name_is_taken(wanted->name);
    if (!context.terminal.options().dry_run) remove_leftover(*root, restore_folder(*root));
  }
  // As the caller: it reads the caller's list of clusters.
  auto made = plan_up(context, *wanted, *root, origin.identity);
  if (!made) return tl::unexpected(made.error());
  if (!made->is_new) return name_is_taken(wanted->name);
  if (const std::string& postgres = origin.catalog.stanza.postgres; std::to_string(made->cluster.pg_major) != postgres)
    return give_up(Exit::failed,
                   fmt::format("the backup is from PostgreSQL {}, but only version {} was found", postgres,
                               made->cluster.pg_major),
                   "sudo apt-get install postgresql-" + postgres);
  if (auto free = check_ports(local::Machine(made->cluster)); !free)
    return give_up(free.error().exit, free.error().text, "the same command without --port-offset");
  return made->cluster;
}

}  // namespace pgdba::cli
