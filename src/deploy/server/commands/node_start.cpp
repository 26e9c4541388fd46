// `pgdba node start`: restores missing directories and files, starts the stopped services and waits until they work.
#include <fmt/format.h>

#include <algorithm>
#include <thread>

#include "client/observe.h"
#include "deploy/server/etcd/etcd_files.h"
#include "deploy/server/etcd/membership.h"
#include "deploy/server/node_common.h"
#include "deploy/server/node_copy.h"
#include "deploy/server/setup/directories.h"
#include "deploy/wait.h"
#include "wire/site_status.h"

namespace pgdba::deploy {

namespace {

Result<void> restore_configuration(const NodeFile& node, const os::Identity& owner) {
  const os::ActAs act(owner);
  if (auto done = disable_etcd_bootstrap(node); !done) return done;
  const auto generated = {node.yaml(), node.pooler_ini(), node.passfile(), node.in_directory("userlist.txt")};
  // New passwords would not match those of the cluster.
  if (std::ranges::all_of(generated, os::exists) || !os::exists(node.in_directory("secrets"))) return {};
  return ensure_secrets(node).and_then([&](const Secrets& secrets) { return write_settings(node, secrets, false); });
}

Task<Result<void>> check_own_etcd(net::Loop& loop, const NodeFile& node, const Membership& cluster) {
  EtcdMembers etcd(loop, node);
  const std::string url = etcd_peer_url(node.self);
  const EtcdProbe own = co_await etcd.probe(url, loop.after(2s));
  const EtcdMember* member = cluster.member_of(node.self);
  if (!has_etcd_wal(node)) co_return fail(Errc::unavailable, "the member has no data");
  if (own.id == 0) co_return fail(Errc::unavailable, "the member is not responding");
  if (member == nullptr || member->id != own.id || (own.members.size() == 1 && cluster.members.size() > 1))
    co_return fail(Errc::unavailable, "the member is in another cluster");
  if (!own.has_leader) co_return fail(Errc::unavailable, "the member has no leader");
  if (next_step(cluster.members, url).kind != EtcdStep::Kind::done)
    co_return fail(Errc::unavailable, "the member is not a voting member yet");
  co_return Result<void>{};
}

// Updates the server list in `node`.
Outcome<void> wait_for_own_etcd(Context& context, NodeFile& node, BootTime deadline) {
  bool removed = false;
  bool quorum = false;
  bool retry = false;
  auto ready = wait_until(node, deadline, "etcd on this server", [&]() -> Result<void> {
    if (std::exchange(retry, true)) std::this_thread::sleep_for(500ms);  // each attempt opens several TLS connections
    const auto cluster = query_membership(context.loop, node);
    quorum = cluster.has_value();
    if (!cluster) return std::unexpected(cluster.error());
    removed = cluster->removed(node.self);
    node.servers = cluster->servers;
    if (removed || !node.self.etcd) return {};
    return net::run_blocking(context.loop, check_own_etcd(context.loop, node, *cluster), context.loop.after(3s));
  });
  if (removed) return removed_from_cluster(node);
  if (!ready && !quorum)
    ready.error().next = fmt::format(
        "sudo pgdba node start --cluster {0}   (on each server that is down; if most servers have lost their etcd "
        "data: sudo pgdba node rebuild-etcd --cluster {0})",
        node.cluster);
  return ready;
}

Outcome<void> wait_for_own_postgres(Context& context, const NodeFile& node, BootTime deadline) {
  const Target target = node_target(node);
  Rest rest(context.loop, target.credentials, target.tls);
  bool superseded = false;
  bool paused = false;
  auto ready = wait_until(node, deadline, "PostgreSQL on this server", [&]() -> Result<void> {
    const Sight status = client::observe(rest, target, 1s);
    const MemberSight* self = status.find(node.self.name);
    if (self == nullptr || !self->status) return fail(Errc::unavailable, "its agent is not responding");
    superseded = wire::site_status_of(status).text("role") == "superseded";
    paused = self->stays_stopped_in_pause();
    if (superseded || paused) return {};
    if (status.leader == self->name ? status.leader_answers : self->replicates() || self->kept_back()) return {};
    if (!status.leader) return fail(Errc::unavailable, "the cluster has no leader");
    return fail(Errc::unavailable, self->state == "running" ? "it is not streaming" : "its state is " + self->state);
  });
  if (paused) {
    return give_up(Exit::partly,
                   "the services are running, but the cluster is paused, so the agent does not start PostgreSQL",
                   "sudo pgdba cluster resume");
  }
  if (!superseded) return ready;
  return give_up(Exit::partly, "the services are running, but reject clients because the other site was promoted",
                 "sudo pgdba cluster demote");
}

}  // namespace

Outcome<os::Identity> prepare_server(const Context& context, const NodeFile& node) {
  const auto failure = [&](const Error& error) {
    return std::unexpected(as_failure(error, fmt::format("sudo ls -la {} {}", node.directory(), node.state())));
  };
  const auto owner = os::choose_identity(node.directory());
  if (!owner) return failure(owner.error());
  const auto lost = restore_directories(node, *owner);
  if (!lost) return failure(lost.error());
  if (*lost) context.progress.warn(node.state() + " was missing or empty and has been created again");
  if (auto done = restore_configuration(node, *owner); !done) return failure(done.error());
  return *owner;
}

Done start_and_verify(Context& context, NodeFile node, const os::Identity& owner, BootTime deadline) {
  if (auto done = start_services(node, kAllServices, owner); !done)
    return std::unexpected(as_failure(done.error(), how_to_see_logs(node)));
  // A startup script may run before the network is configured.
  const Wait network(std::min(deadline, context.loop.after(10s)), 250ms);
  while (!check_own_address(node) && !network.expired()) network.sleep();
  if (auto own = refuse_copy(context.loop, node); !own) return std::unexpected(own.error());
  if (auto good = check_own_address(node); !good) return std::unexpected(good.error());
  return verify_services(context, std::move(node), owner, deadline);
}

Done verify_services(Context& context, NodeFile node, const os::Identity& owner, BootTime deadline) {
  const os::ActAs act(owner);
  if (node.self.role == Role::pooler) return verify_pooler_host(context, node, deadline);
  if (auto ready = wait_for_own_etcd(context, node, deadline); !ready) return std::unexpected(ready.error());
  if (node.self.etcd) context.progress.phase("the etcd member of this server is healthy");
  if (!node.self.has_data()) return Exit::done;
  if (auto ready = wait_for_own_postgres(context, node, deadline); !ready) return std::unexpected(ready.error());
  context.progress.phase("PostgreSQL is running on this server");
  const auto served = wait_write(context, node, deadline, "a write through this server's pooler was acknowledged");
  if (!served) return std::unexpected(served.error());
  return Exit::done;
}

Done node_start(Context& context, const NodeOptions& options) {
  if (auto root = need_root(); !root) return std::unexpected(root.error());
  const auto node = find_node(options);
  if (!node) return std::unexpected(node.error());
  if (auto own = refuse_copy(context.loop, *node); !own) return std::unexpected(own.error());
  const auto owner = prepare_server(context, *node);
  if (!owner) return std::unexpected(owner.error());
  return start_and_verify(context, *node, *owner, context.loop.after(from_seconds(options.timeout_s)));
}

}  // namespace pgdba::deploy
