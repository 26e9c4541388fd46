// `pgdba node reset`: removes the services and settings of a former member or of a copy, so that the server can join
// again. It changes nothing outside this machine.
#include <fmt/format.h>

#include "deploy/server/addresses.h"
#include "deploy/server/etcd/membership.h"
#include "deploy/server/keeper/pooler_keeper.h"
#include "deploy/server/node_common.h"
#include "deploy/server/node_copy.h"
#include "deploy/server/setup/directories.h"
#include "os/durable.h"
#include "pg/datadir/newcomer.h"
#include "pg/datadir/separate.h"
#include "pg/server/processes.h"
#include "pg/server/programs.h"

namespace pgdba::deploy {

namespace {

Outcome<void> check_reset(Context& context, const NodeFile& node, const os::Identity& owner, bool delete_data) {
  const os::ActAs act(owner);
  if (!find_original(context.loop, node).empty()) return {};
  if (node.self.role == Role::pooler) {
    const auto listed = pooler_host_listed(context.loop, node);
    if (!listed) context.progress.warn("could not verify that this pooler host was removed: " + listed.error().text);
    if (!listed.value_or(false)) return {};
    return give_up(Exit::refused,
                   fmt::format("{} is still a pooler host of {}; nothing was changed", node.self.name, node.cluster),
                   "sudo pgdba node leave --cluster " + node.cluster);
  }
  const auto cluster = query_membership(context.loop, node);
  // Without the address, this can be a copy of a stopped server, which `node leave` would remove.
  const bool listed = cluster && cluster->lists(node.self);
  if (listed && has_address(node.self.address))
    return give_up(Exit::refused,
                   fmt::format("{} is still a member of {}; nothing was changed", node.self.name, node.cluster),
                   fmt::format("sudo pgdba node leave --cluster {0}   (or stop this server and run on another one: "
                               "sudo pgdba node replace {1} --cluster {0})",
                               node.cluster, node.self.name));
  const std::string stop = "sudo pgdba node stop --cluster " + node.cluster;
  const pg::Layout layout = pg::Layout::beside(os::real_path(node.data()));
  const bool running = pg::living_postmaster(layout).has_value();
  if (running && !os::exists(layout.standby_signal()))
    return give_up(Exit::refused, "PostgreSQL is running as a primary on this server; nothing was changed", stop);
  if (cluster && !listed) return {};
  const std::string unknown = fmt::format("could not verify that {} was removed from {}", node.self.name, node.cluster);
  if (!listed && (running || find_service_process(node, "agent") || find_service_process(node, "etcd")))
    return give_up(Exit::refused, unknown + ", and its services are running; nothing was changed", stop);
  if (delete_data)
    return give_up(Exit::refused, unknown + ", so it may have the only copy of the data; nothing was changed",
                   fmt::format("sudo pgdba node reset --cluster {}   (keeps the data)", node.cluster));
  context.progress.warn(
      listed ? fmt::format("{} at {} stays a member of {}", node.self.name, node.self.address, node.cluster)
             : unknown + ": " + cluster.error().text);
  return {};
}

// The directory itself stays, because it can be a mount point.
Result<void> delete_state(const std::string& state) {
  for (const std::string& name : os::list_folder(state)) {
    if (auto done = os::remove_tree(fmt::format("{}/{}", state, name)); !done) return done;
  }
  return {};
}

Outcome<void> check_separate(Context& context, const NodeFile& node, const os::Identity& owner,
                             const pg::Separation& separation) {
  // A copy in an isolated network cannot ask the cluster, but it lacks the server's address.
  if (!pg::is_being_separated(separation.layout)) {
    if (auto good = check_reset(context, node, owner, has_address(node.self.address)); !good) return good;
  }
  const os::ActAs act(owner);
  if (auto possible = pg::check_separation(context.loop, separation); !possible)
    return give_up(Exit::refused, possible.error().text + "; nothing was changed",
                   fmt::format("sudo pgdba node reset --cluster {}   (keeps the data as it is)", node.cluster));
  return {};
}

Result<void> separate_data(net::Loop& loop, const os::Identity& owner, const pg::Separation& separation) {
  const os::ActAs act(owner);
  const pg::Layout& layout = separation.layout;
  auto done = pg::check_unused(layout, "");
  if (done && (pg::has_record(layout) || pg::is_being_separated(layout))) done = pg::separate(loop, separation);
  return done.and_then([&] { return os::remove_tree(pg::former_state(layout)); });
}

// A separate cluster must not keep the credentials of the original. The settings go last, so that the command can be
// rerun.
Result<void> delete_all_but_data(const NodeFile& node, const std::string& moved_settings) {
  for (const char* name : {"etcd", "log", "pgpass.agent", "run", "salt.seed", "supervised", "work"}) {
    if (auto done = os::remove_tree(node.in_state(name)); !done) return done;
  }
  return os::make_private_folder(moved_settings)
      .and_then([&] { return os::rename_durably(node.directory(), moved_settings + "/settings"); })
      .and_then([&] { return os::remove_tree(moved_settings); });
}

Done separate_server(Context& context, const NodeFile& node, const os::Identity& owner, Duration timeout) {
  const pg::Layout layout = pg::Layout::beside(node.data());
  if (!node.self.has_data() || pg::data_dir_major(node.data()) == 0)
    return give_up(Exit::refused, "this server has no data to separate",
                   "sudo pgdba node reset --cluster " + node.cluster);
  const auto install = pg::find_member_install(layout, node.bin_dir);
  if (!install) return std::unexpected(as_failure(install.error()));
  const pg::Separation separation{layout, *install, "{}", net::RunAs{owner.uid, owner.gid, {}, owner.home}};
  if (auto good = check_separate(context, node, owner, separation); !good) return std::unexpected(good.error());
  const std::string plan = fmt::format(
      "permanently separate {} from {}: remove its backup, archive and site settings and its replication slots, "
      "disable its subscriptions, and delete the services, settings and keys of {} from this machine",
      node.data(), node.cluster, node.cluster);
  if (context.progress.dry_run()) {
    context.progress.plan(fmt::format("would {}\n", plan));
    return Exit::done;
  }
  if (auto sure = context.progress.confirm(fmt::format("This will {}. Continue?", plan)); !sure)
    return std::unexpected(sure.error());
  const std::string moved_settings = node.directory() + ".before-" + format_utc(context.loop.wall_now());
  const auto done = restore_directories(node, owner)
                        .and_then([&](bool) { return stop_services(node, kAllServices, owner, timeout); })
                        .and_then([&] { return separate_data(context.loop, owner, separation); })
                        .and_then([&] { return delete_all_but_data(node, moved_settings); });
  if (!done)
    return give_up(Exit::partly, "could not finish the separation: " + done.error().text,
                   fmt::format("sudo pgdba node reset --cluster {} --separate", node.cluster));
  context.progress.phase(fmt::format("this server no longer belongs to {}", node.cluster));
  context.progress.say(fmt::format("to create the new cluster: sudo pgdba node create --cluster {}-copy --data-dir {}",
                                   node.cluster, node.data()));
  return Exit::done;
}

}  // namespace

Done node_reset(Context& context, const NodeOptions& options) {
  if (auto root = need_root(); !root) return std::unexpected(root.error());
  const auto node = find_node(options);
  if (!node) return std::unexpected(node.error());
  const auto owner = os::choose_identity(node->directory());
  if (!owner) return std::unexpected(as_failure(owner.error()));
  if (options.separate) return separate_server(context, *node, *owner, from_seconds(options.timeout_s));
  if (auto good = check_reset(context, *node, *owner, options.delete_data); !good) return std::unexpected(good.error());
  const std::string state = os::real_path(node->state());
  const std::string suffix = ".before-" + format_utc(context.loop.wall_now());
  const std::string settings = node->directory() + suffix;
  const std::string plan = fmt::format("remove the services of {} from this server and {} {} and {}{}", node->cluster,
                                       options.delete_data ? "delete" : "rename", state, node->directory(),
                                       node->data_dir.empty() ? "" : "; " + node->data_dir + " stays in place");
  if (context.progress.dry_run()) {
    context.progress.plan(fmt::format("would {}\n", plan));
    return Exit::done;
  }
  if (auto sure = context.progress.confirm(fmt::format("This will {}. Continue?", plan)); !sure)
    return std::unexpected(sure.error());
  auto done = restore_directories(*node, *owner).and_then([&](bool) {
    return stop_services(*node, kAllServices, *owner, from_seconds(options.timeout_s));
  });
  if (!done) return std::unexpected(as_failure(done.error(), how_to_see_logs(*node)));
  done = options.delete_data ? delete_state(state) : os::rename_durably(state, state + suffix);
  if (done) done = give_directory(state, 0700, *owner);
  // The settings go last, so that the command can be rerun, and one level down, where they do not count as a cluster.
  if (done) done = os::make_private_folder(settings);
  if (done) done = os::rename_durably(node->directory(), settings + "/settings");
  if (done && options.delete_data) done = os::remove_tree(settings);
  if (!done)
    return give_up(Exit::partly, "the services were stopped, but the files remain: " + done.error().text,
                   fmt::format("sudo pgdba node reset --cluster {}   (if {} is a mount point, unmount it first)",
                               node->cluster, state));
  context.progress.phase(fmt::format("this server no longer belongs to {}", node->cluster));
  if (!options.delete_data) context.progress.say(fmt::format("its files are in {}{} and {}", state, suffix, settings));
  if (node->servers.size() == 1) return Exit::done;
  context.progress.say(
      fmt::format("to join again: sudo pgdba node token --cluster {}   (on a server of the cluster)", node->cluster));
  if (!has_address(node->self.address))
    context.progress.say(fmt::format("if {} still exists, add --name NEW_NAME to the join command", node->self.name));
  return Exit::done;
}

}  // namespace pgdba::deploy
