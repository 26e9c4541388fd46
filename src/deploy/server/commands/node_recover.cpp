// `pgdba node recover`: continues with this server alone after the permanent loss of most servers.
//
// It creates a new, empty etcd cluster instead of shrinking the old one. That also works for a learner and for a server
// without etcd, and no former member can rejoin. The agent treats it as a loss of etcd's data followed by the
// operator's decision (D3).
#include <fmt/format.h>

#include "base/text.h"
#include "client/observe.h"
#include "deploy/server/etcd/etcd_files.h"
#include "deploy/server/node_common.h"
#include "deploy/server/node_copy.h"
#include "deploy/server/servers.h"
#include "deploy/server/setup/adopt.h"
#include "net/http_client.h"
#include "os/files.h"
#include "wire/strict_default.h"

namespace pgdba::deploy {

namespace {

// While it is there, the etcd that answers is that of an attempt which ended half-way.
std::string recovery_mark(const NodeFile& node) {
  return node.in_directory("recovering");
}

// The REST API alone is not sufficient: an agent that is waiting for etcd does not listen yet.
bool still_runs(Context& context, const Server& server) {
  for (const uint16_t port : {kEtcdPort, kPoolerPort, kPostgresPort, kRestPort}) {
    const auto url = net::parse_url("http://" + host_port(server.address, port));
    if (!url) continue;
    net::HttpConnection connection(context.loop, *url);
    const BootTime soon = context.loop.after(1s);
    if (net::run_blocking(context.loop, connection.connect(soon), soon + 100ms)) return true;
  }
  return false;
}

bool has_majority(Context& context, const NodeFile& node) {
  auto store = open_store(context.loop, node);
  const BootTime soon = context.loop.after(6s);
  return store && net::run_blocking(context.loop, read_servers(**store, node.cluster, soon), soon + 100ms);
}

// The names of those that are given up.
Outcome<std::vector<std::string>> check_alone(Context& context, const NodeFile& node) {
  if (!os::exists(recovery_mark(node)) && has_majority(context, node))
    return give_up(Exit::refused, "etcd has a quorum; nothing was changed",
                   "sudo pgdba node replace SERVER   to replace a failed server");
  if (!data_major(node.data()))
    return give_up(Exit::refused, "this server has no data in " + node.data(),
                   "the same command on a server that has data");
  std::vector<std::string> gone;
  for (const Server& server : node.servers) {
    if (server.name == node.self.name) continue;
    if (still_runs(context, server)) {
      return give_up(
          Exit::refused, fmt::format("{} is still running and may have newer data; nothing was changed", server.name),
          "pgdba status   then shut down all servers but the one with the newest data, and rerun this command there");
    }
    gone.push_back(server.name);
  }
  return gone;
}

Result<void> write_files_of_one(const NodeFile& node, WallTime now) {
  if (auto done = os::write_atomic(recovery_mark(node), "`pgdba node recover` has not finished; run it again.\n");
      !done)
    return done;
  if (auto moved = move_etcd_data_aside(node, now); !moved) return std::unexpected(moved.error());
  const std::string config = etcd_text(node, {own_etcd_member(node), false, format_utc(now)});
  if (auto done = os::write_atomic(node.etcd_yaml(), config); !done) return done;
  if (auto done = os::remove_tree(previous_address_file(node)); !done) return done;
  auto secrets = ensure_secrets(node);
  if (!secrets) return std::unexpected(secrets.error());
  return write_settings(node, *secrets, false);
}

Result<void> restart_alone(const NodeFile& node, const os::Identity& identity, WallTime now) {
  if (auto done = stop_services(node, kAllServices, identity, 30s); !done) return done;
  {
    const os::ActAs act(identity);
    if (auto done = write_files_of_one(node, now); !done) return done;
  }
  return start_services(node, kAllServices, identity);
}

Outcome<void> lead_alone(Context& context, const NodeFile& node, BootTime deadline) {
  if (auto listed = enlist_self(context, node, deadline); !listed) return listed;
  context.progress.phase("the new etcd cluster is reachable");
  const Target target = node_target(node);
  Rest rest(context.loop, target.credentials, target.tls);
  auto leads = wait_until(node, deadline, "this server to become the leader", [&]() -> Result<void> {
    if (client::observe(rest, target, 1s).leader) return {};
    auto answer =
        rest.call({.url = https(node.self.address, kRestPort) + "/recovery", .method = "POST", .body = "{}"}, 30s);
    return fail(Errc::unavailable, answer ? answer->body : answer.error().text);
  });
  if (!leads) return leads;
  return wait_write(context, node, deadline, "a write through the pooler was acknowledged by this server only");
}

}  // namespace

Outcome<std::string> node_recover(Context& context, const NodeOptions& options) {
  if (auto root = need_root(); !root) return std::unexpected(root.error());
  auto node = find_node(options);
  if (!node) return std::unexpected(node.error());
  if (auto own = refuse_copy(context.loop, *node); !own) return std::unexpected(own.error());
  auto identity = os::choose_identity(node->state());
  if (!identity) return std::unexpected(as_failure(identity.error()));
  auto gone = check_alone(context, *node);
  if (!gone) return std::unexpected(gone.error());
  if (!node->self.authority)
    context.progress.warn(
        "this server does not have the CA key: no server can join it, and its certificate will not be renewed");
  std::string plan = fmt::format("run with {} as the only server.", node->self.name);
  if (!gone->empty())
    plan += fmt::format(
        " Writes stored only on {0} will be lost. If a removed server is still running or restarts, there may be two "
        "primaries: continue only if PostgreSQL is stopped on {0}.",
        join(*gone, " and "));
  if (context.progress.dry_run()) {
    context.progress.plan(fmt::format("would {}\n", plan));
    return std::string();
  }
  if (auto sure = context.progress.confirm(fmt::format("{} will {} Continue?", node->cluster, plan)); !sure)
    return std::unexpected(sure.error());
  node->self.etcd = true;
  node->servers = {node->self};
  if (auto done = restart_alone(*node, *identity, context.loop.wall_now()); !done)
    return std::unexpected(as_failure(done.error()));
  const os::ActAs act(*identity);
  if (auto leads = lead_alone(context, *node, context.loop.after(from_seconds(options.timeout_s))); !leads)
    return std::unexpected(leads.error());
  if (const std::string note = wire::strict_suspension_note(read_dynamic_config(context, *node).value_or(""));
      !note.empty())
    context.progress.say(note);
  if (auto done = os::remove_tree(recovery_mark(*node)); !done) return std::unexpected(as_failure(done.error()));
  if (!node->self.authority) return std::string();
  auto line = join_line(context, *node, 2);
  if (!line) return std::unexpected(line.error());
  context.progress.say("On each of two new servers, within an hour:");
  return line;
}

}  // namespace pgdba::deploy
