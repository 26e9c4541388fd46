// `pgdba node rebuild-etcd`: creates a new etcd cluster after most members have lost their data. This server becomes
// the first member, and the keepers of the other servers add theirs (etcd_repair.h).
//
// Invariant: the old cluster can never regain a quorum. Fewer than half of the members may still have its data, and a
// server that does not respond counts as one of them.
#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "deploy/server/etcd/etcd_check.h"
#include "deploy/server/etcd/etcd_files.h"
#include "deploy/server/etcd/membership.h"
#include "deploy/server/node_common.h"
#include "deploy/server/node_copy.h"
#include "deploy/wait.h"

namespace pgdba::deploy {

namespace {

// This server's list lacks a server that joined just before etcd was lost, or while this server was down.
void add_servers_known_to_peers(Context& context, NodeFile& node) {
  EtcdMembers etcd(context.loop, node);
  for (const Server& peer : std::vector(node.servers)) {
    if (peer.name == node.self.name) continue;
    const BootTime deadline = context.loop.after(3s);
    const auto state = net::run_blocking(context.loop, etcd.data_state(peer.address, deadline), deadline);
    if (!state) continue;
    for (const Server& server : servers_of((*state)["servers"])) {
      const auto same = [&](const Server& own) { return own.name == server.name || own.address == server.address; };
      if (std::ranges::none_of(node.servers, same)) node.servers.push_back(server);
    }
  }
  std::ranges::sort(node.servers, {}, &Server::name);
}

// Returns the servers whose members will be in the new cluster.
Outcome<std::vector<std::string>> check_rebuild(Context& context, const NodeFile& node) {
  EtcdMembers etcd(context.loop, node);
  std::vector<std::string> reachable = {node.self.name};
  std::vector<std::string> with_data;
  for (const Server& server : node.servers) {
    if (!server.etcd || server.name == node.self.name) continue;
    const BootTime deadline = context.loop.after(3s);
    const auto state = net::run_blocking(context.loop, etcd.data_state(server.address, deadline), deadline);
    if (state && state->boolean("rebuilding"))
      return give_up(Exit::refused, fmt::format("etcd is being rebuilt on {}; nothing was changed", server.name),
                     "sudo pgdba node list --cluster " + node.cluster);
    if (state) reachable.push_back(server.name);
    if (!state || state->boolean("has_data", true))
      with_data.push_back(server.name + (state ? " has etcd data" : " does not respond"));
  }
  if (query_membership(context.loop, node))
    return give_up(Exit::refused, "etcd has a quorum, so its members are repaired automatically; nothing was changed",
                   "sudo pgdba node list --cluster " + node.cluster);
  if (2 * std::ssize(with_data) >= std::ranges::count_if(node.servers, &Server::etcd))
    return give_up(Exit::refused,
                   fmt::format("etcd could regain its quorum: {}; nothing was changed", join(with_data, ", ")),
                   fmt::format("sudo pgdba node start --cluster {}   (on each server; then rerun this command on one "
                               "that still has etcd data)",
                               node.cluster));
  return reachable;
}

Outcome<void> create_first_member(Context& context, const NodeFile& node, const os::Identity& owner) {
  const WallTime now = context.loop.wall_now();
  auto done = stop_services(node, {"etcd"}, owner, 15s).and_then([&] {
    const os::ActAs act(owner);
    return move_etcd_data_aside(node, now).and_then([&](const std::string&) {
      return write_etcd_bootstrap(node, {own_etcd_member(node), false, format_utc(now)});
    });
  });
  if (done) done = start_services(node, {"etcd"}, owner);
  if (!done) return std::unexpected(as_failure(done.error(), how_to_see_logs(node)));
  NodeFile alone = node;
  alone.servers = {node.self};
  auto store = open_store(context.loop, alone);
  if (!store) return std::unexpected(as_failure(store.error()));
  return wait_until(node, context.loop.after(60s), "the new etcd cluster", [&] {
    const BootTime deadline = context.loop.after(2s);
    return net::run_blocking(context.loop, put_servers(**store, node.cluster, node.servers, deadline), deadline);
  });
}

// The second check, under the lock, detects the same command on another server through that server's keeper.
Outcome<void> rebuild_exclusively(Context& context, const NodeFile& node, const os::Identity& owner) {
  if (auto done = start_services(node, {"keeper"}, owner); !done)
    return std::unexpected(as_failure(done.error(), how_to_see_logs(node)));
  EtcdMembers etcd(context.loop, node);
  auto ready = wait_until(node, context.loop.after(20s), "the keeper of this server", [&] {
    const BootTime deadline = context.loop.after(3s);
    return net::run_blocking(context.loop, etcd.data_state(node.self.address, deadline), deadline)
        .transform([](const wire::JsonValue&) {});
  });
  if (!ready) return ready;
  const auto lock = [&] {
    const os::ActAs act(owner);
    return lock_etcd_rebuild(node, 2s);
  }();
  if (!lock) return std::unexpected(as_failure(lock.error(), "sudo pgdba node list --cluster " + node.cluster));
  if (auto good = check_rebuild(context, node); !good) return std::unexpected(good.error());
  return create_first_member(context, node, owner);
}

Outcome<void> wait_for_members(Context& context, const NodeFile& node, const std::vector<std::string>& names,
                               BootTime deadline) {
  for (const Wait wait(deadline, 1s);;) {
    const auto members = check_etcd_quorum(context, node, 1s).members;
    const auto healthy = std::ranges::count_if(members, &EtcdQuorum::Member::healthy);
    const std::string progress =
        fmt::format("{} of {} etcd members are healthy", healthy, std::ranges::count_if(node.servers, &Server::etcd));
    if (healthy >= std::ssize(names) && std::ranges::count_if(members, &EtcdQuorum::Member::voter) % 2 == 1) {
      context.progress.phase(progress);
      return {};
    }
    if (!wait.more())
      return give_up(Exit::timed_out, progress + "; the keepers continue to add the members",
                     fmt::format("sudo pgdba node start --cluster {}   (on each server)", node.cluster));
  }
}

}  // namespace

Done node_rebuild_etcd(Context& context, const NodeOptions& options) {
  if (auto root = need_root(); !root) return std::unexpected(root.error());
  auto node = find_node(options);
  if (!node) return std::unexpected(node.error());
  if (!node->self.etcd)
    return give_up(Exit::refused, "this server has no etcd member", "the same command on a server that has one");
  if (auto own = refuse_copy(context.loop, *node); !own) return std::unexpected(own.error());
  if (auto good = check_own_address(*node); !good) return std::unexpected(good.error());
  add_servers_known_to_peers(context, *node);
  const auto names = check_rebuild(context, *node);
  if (!names) return std::unexpected(names.error());
  const std::string plan =
      fmt::format("create a new etcd cluster on {}, keeping the databases and the old etcd data", join(*names, ", "));
  if (context.progress.dry_run()) {
    context.progress.plan(fmt::format("would {}\n", plan));
    return Exit::done;
  }
  if (auto sure = context.progress.confirm(fmt::format("This will {}. Continue?", plan)); !sure)
    return std::unexpected(sure.error());
  const auto owner = prepare_server(context, *node);
  if (!owner) return std::unexpected(owner.error());
  if (auto done = rebuild_exclusively(context, *node, *owner); !done) return std::unexpected(done.error());
  context.progress.phase("the new etcd cluster is reachable");
  const Duration timeout = from_seconds(options.timeout_s);
  if (auto done = wait_for_members(context, *node, *names, context.loop.after(timeout)); !done)
    return std::unexpected(done.error());
  auto started = start_and_verify(context, *node, *owner, context.loop.after(timeout));
  if (!started)
    started.error().next = fmt::format(
        "sudo pgdba status --name {0}   (if a member is permanently lost: sudo pgdba cluster recover --name {0})",
        node->cluster);
  return started;
}

}  // namespace pgdba::deploy
