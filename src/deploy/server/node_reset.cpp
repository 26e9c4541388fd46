// `pgdba node reset`: removes the services and settings of a former member, so that the server can join again.
#include <fmt/format.h>

#include "deploy/server/directories.h"
#include "deploy/server/membership.h"
#include "deploy/server/node_common.h"
#include "deploy/server/pooler_keeper.h"
#include "os/durable.h"
#include "pg/server/processes.h"

namespace pgdba::deploy {

namespace {

Outcome<void> check_reset(Context& context, const node::NodeFile& node, const os::Identity& owner, bool delete_data) {
  const os::ActAs act(owner);
  if (node.self.role == node::Role::pooler) {
    const auto listed = node::pooler_host_listed(context.loop, node);
    if (!listed) context.progress.warn("could not verify that this pooler host was removed: " + listed.error().text);
    if (!listed.value_or(false)) return {};
    return give_up(Exit::refused,
                   fmt::format("{} is still a pooler host of {}; nothing was changed", node.self.name, node.cluster),
                   "sudo pgdba node leave --cluster " + node.cluster);
  }
  const auto cluster = node::query_membership(context.loop, node);
  if (cluster && cluster->lists(node.self))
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
  if (cluster) return {};
  const std::string unknown = fmt::format("could not verify that {} was removed from {}", node.self.name, node.cluster);
  if (running || node::find_service_process(node, "agent") || node::find_service_process(node, "etcd"))
    return give_up(Exit::refused, unknown + ", and its services are running; nothing was changed", stop);
  if (delete_data)
    return give_up(Exit::refused, unknown + ", so it may have the only copy of the data; nothing was changed",
                   fmt::format("sudo pgdba node reset --cluster {}   (keeps the data)", node.cluster));
  context.progress.warn(unknown + ": " + cluster.error().text);
  return {};
}

// The directory itself stays, because it can be a mount point.
Result<void> delete_state(const std::string& state) {
  for (const std::string& name : os::list_folder(state)) {
    if (auto done = os::remove_tree(fmt::format("{}/{}", state, name)); !done) return done;
  }
  return {};
}

}  // namespace

Done node_reset(Context& context, const NodeOptions& options) {
  if (auto root = need_root("reset"); !root) return tl::unexpected(root.error());
  const auto node = find_node(options);
  if (!node) return tl::unexpected(node.error());
  const auto owner = os::choose_identity(node->folder());
  if (!owner) return tl::unexpected(as_failure(owner.error()));
  if (auto good = check_reset(context, *node, *owner, options.delete_data); !good) return tl::unexpected(good.error());
  const std::string state = os::real_path(node->state());
  const std::string suffix = ".before-" + format_utc(context.loop.wall_now());
  const std::string settings = node->folder() + suffix;
  const std::string plan = fmt::format("remove the services of {} from this server and {} {} and {}{}", node->cluster,
                                       options.delete_data ? "delete" : "rename", state, node->folder(),
                                       node->data_dir.empty() ? "" : "; " + node->data_dir + " stays in place");
  if (context.progress.dry_run()) {
    context.progress.plan(fmt::format("would {}\n", plan));
    return Exit::done;
  }
  if (auto sure = context.progress.confirm(fmt::format("This will {}. Continue?", plan)); !sure)
    return tl::unexpected(sure.error());
  auto done = node::restore_directories(*node, *owner).and_then([&](bool) {
    return node::stop_services(*node, node::kAllServices, *owner, from_seconds(options.timeout_s));
  });
  if (!done) return tl::unexpected(as_failure(done.error(), node::how_to_see_logs(*node)));
  done = options.delete_data ? delete_state(state) : os::rename_durably(state, state + suffix);
  if (done) done = node::give_folder(state, 0700, *owner);
  // The settings go last, so that the command can be rerun, and one level down, where they do not count as a cluster.
  if (done) done = os::make_private_folder(settings);
  if (done) done = os::rename_durably(node->folder(), settings + "/settings");
  if (done && options.delete_data) done = os::remove_tree(settings);
  if (!done)
    return give_up(Exit::partly, "the services were stopped, but the files remain: " + done.error().text,
                   fmt::format("sudo pgdba node reset --cluster {}   (if {} is a mount point, unmount it first)",
                               node->cluster, state));
  context.progress.phase(fmt::format("this server no longer belongs to {}", node->cluster));
  if (!options.delete_data) context.progress.say(fmt::format("its files are in {}{} and {}", state, suffix, settings));
  context.progress.say(
      fmt::format("to join again: sudo pgdba node token --cluster {}   (on a server of the cluster)", node->cluster));
  return Exit::done;
}

}  // namespace pgdba::deploy
