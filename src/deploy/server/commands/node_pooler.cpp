// The steps of the `pgdba node` commands that are specific to pooler hosts.
#include <fmt/format.h>

#include "deploy/server/keeper/pooler_hosts.h"
#include "deploy/server/keeper/pooler_keeper.h"
#include "deploy/server/node_common.h"

namespace pgdba::deploy {

namespace {

// True: the query reached a standby leader. The pooler has verified the role of the server.
Task<Result<bool>> query_through_pooler(net::Loop& loop, net::PgTarget target, BootTime deadline) {
  net::PgConnection connection(loop);
  if (auto open = co_await connection.connect(std::move(target), deadline); !open)
    co_return std::unexpected(open.error());
  const auto rows = co_await connection.query("SELECT 1 WHERE NOT pg_catalog.pg_is_in_recovery()", {}, deadline);
  if (!rows) co_return std::unexpected(rows.error());
  co_return rows->empty();
}

// False: this is a dry run.
Outcome<bool> confirm_pooler_removal(const Context& context, const NodeFile& node, const std::string& name) {
  const std::string plan = fmt::format("remove the pooler host {} from {}", name, node.cluster);
  if (!context.progress.dry_run())
    return context.progress.confirm(fmt::format("This will {}. Continue?", plan)).transform([] { return true; });
  context.progress.plan(fmt::format("would {}\n", plan));
  return false;
}

}  // namespace

std::vector<Server> newest_pooler_hosts(Context& context, const NodeFile& node) {
  if (node.self.role == Role::pooler) return node.poolers;
  const auto store = open_store(context.loop, node);
  if (!store) return node.poolers;
  const BootTime deadline = context.loop.after(2s);
  const auto list = net::run_blocking(context.loop, read_pooler_hosts(**store, node, deadline), deadline);
  return list ? list->hosts : node.poolers;
}

Done verify_pooler_host(Context& context, const NodeFile& node, BootTime deadline) {
  if (!pooler_host_listed(context.loop, node).value_or(true)) return removed_from_cluster(node);
  const auto secrets = ensure_secrets(node);
  if (!secrets) return std::unexpected(as_failure(secrets.error()));
  net::PgTarget target = superuser_at(node, "127.0.0.1", kPoolerPort);
  target.user = kPoolerUser;
  bool standby = false;
  const auto served = wait_until(node, deadline, "a query through the pooler", [&] {
    target.password = ensure_secrets(node).value_or(*secrets).pooler;  // the keeper may fetch a rotated one
    const BootTime soon = context.loop.after(5s);
    return net::run_blocking(context.loop, query_through_pooler(context.loop, target, soon), soon + 100ms)
        .transform([&](bool in_recovery) { standby = in_recovery; });
  });
  if (!served) return std::unexpected(served.error());
  context.progress.phase(
      fmt::format("a query through this host's pooler reached the {}", standby ? "standby leader" : "primary"));
  return Exit::done;
}

Done leave_as_pooler_host(Context& context, const NodeFile& node, const os::Identity& owner,
                          const NodeOptions& options) {
  const std::string name = options.server.empty() ? node.self.name : options.server;
  const std::string elsewhere =
      fmt::format("sudo pgdba node leave {} --cluster {}   (on a data server)", name, node.cluster);
  if (name != node.self.name) return give_up(Exit::refused, "a pooler host cannot remove other hosts", elsewhere);
  const auto listed = pooler_host_listed(context.loop, node);
  if (!listed) return std::unexpected(as_failure(listed.error(), elsewhere));
  const auto confirmed = confirm_pooler_removal(context, node, name);
  if (!confirmed) return std::unexpected(confirmed.error());
  if (!*confirmed) return Exit::done;
  if (*listed) {
    const auto left = call_keepers(context.loop, node, "/pooler/leave");
    if (!left) return std::unexpected(as_failure(left.error(), elsewhere));
  }
  auto done = stop_services(node, kAllServices, owner, from_seconds(options.timeout_s));
  if (done) done = remove_everything(node);
  if (!done) return std::unexpected(as_failure(done.error(), "sudo pgdba node reset --cluster " + node.cluster));
  context.progress.phase(fmt::format("{} has left {}", name, node.cluster));
  return Exit::done;
}

Done remove_pooler_host(Context& context, dcs::Store& store, const NodeFile& node, const std::string& name) {
  const auto confirmed = confirm_pooler_removal(context, node, name);
  if (!confirmed) return std::unexpected(confirmed.error());
  if (!*confirmed) return Exit::done;
  const auto removed = wait_until(node, context.loop.after(30s), "etcd", [&]() -> Result<void> {
    const BootTime soon = context.loop.after(5s);
    auto list = net::run_blocking(context.loop, read_pooler_hosts(store, node, soon), soon);
    if (!list) return std::unexpected(list.error());
    std::erase_if(list->hosts, [&](const Server& host) { return host.name == name; });
    return net::run_blocking(context.loop, write_pooler_hosts(store, node, *list, soon), soon);
  });
  if (!removed) return std::unexpected(removed.error());
  context.progress.phase(fmt::format("{} was removed from {}", name, node.cluster));
  context.progress.say(fmt::format(
      "if {0} still exists, it has the password of {1}: sudo pgdba node reset --delete-data --cluster {2}   (on {0})",
      name, kPoolerUser, node.cluster));
  return Exit::done;
}

}  // namespace pgdba::deploy
