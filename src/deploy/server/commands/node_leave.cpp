// `pgdba node leave`: removes this server or a failed one, and preserves etcd's quorum.
// `pgdba node replace`: removes a failed server, and prints the join command for its replacement.
#include <fmt/format.h>

#include <algorithm>

#include "client/observe.h"
#include "deploy/server/etcd/etcd_members.h"
#include "deploy/server/node_common.h"
#include "deploy/server/node_copy.h"
#include "deploy/server/servers.h"
#include "wire/cluster_json.h"
#include "wire/keys.h"
#include "wire/strict_default.h"

namespace pgdba::deploy {

namespace {

struct Places {
  std::optional<uint64_t> leaving;    // its etcd member, if it has one
  std::optional<uint64_t> successor;  // a learner that gets its vote
  size_t voters = 0;                  // that are left, the successor among them
  size_t members = 0;                 // before the removal
};

template <class T>
Outcome<T> ask(Context& context, Task<Result<T>> task, std::string_view what) {
  auto answer = net::run_blocking(context.loop, std::move(task), context.loop.after(10s));
  if (answer) return std::move(*answer);
  return std::unexpected(
      as_failure(std::move(answer.error()).context(what),
                 "pgdba node list   or, if most servers are permanently lost: sudo pgdba node recover"));
}

bool at(const EtcdMember& member, const Server& server) {
  return std::ranges::find(member.peer_urls, https(server.address, kEtcdPeerPort)) != member.peer_urls.end();
}

bool answers(Context& context, EtcdMembers& etcd, const NodeFile& node, const EtcdMember& member) {
  const auto server = std::ranges::find_if(node.servers, [&](const Server& other) { return at(member, other); });
  if (server == node.servers.end()) return false;
  const BootTime deadline = context.loop.after(3s);
  bool healthy = false;
  const auto look = [](EtcdMembers& members_of, std::string address, BootTime until, bool& result) -> Task<void> {
    result = co_await members_of.healthy(std::move(address), until);
  };
  context.loop.run_blocking(look(etcd, server->address, deadline, healthy), deadline);
  return healthy;
}

// Those that stay must have a majority among themselves, and all of them together one for the change itself. A learner
// that answers takes the place of a voter.
Outcome<Places> check_quorum(Context& context, EtcdMembers& etcd, const NodeFile& node, const Server& leaving) {
  auto members = ask(context, etcd.list(context.loop.after(6s)), "etcd");
  if (!members) return std::unexpected(members.error());
  Places out;
  out.members = members->size();
  bool votes = false;
  size_t alive = 0;
  std::optional<uint64_t> learner;
  for (const EtcdMember& member : *members) {
    if (at(member, leaving)) {
      out.leaving = member.id;
      votes = !member.learner;
      continue;
    }
    const bool there = answers(context, etcd, node, member);
    if (!member.learner) ++out.voters;
    if (!member.learner && there) ++alive;
    if (member.learner && there) learner = member.id;
  }
  if (!votes) return out;
  if (learner) {
    out.successor = learner;
    ++out.voters;
    ++alive;
  }
  const size_t needed = out.voters / 2 + 1;
  if (alive < needed) {
    return give_up(
        Exit::refused,
        fmt::format("without {} etcd would have {} voting member{}, of which {} respond{}; a quorum requires {}",
                    leaving.name, out.voters, out.voters == 1 ? "" : "s", alive, alive == 1 ? "s" : "", needed),
        "first start the other servers or add a new one: pgdba node list");
  }
  if (out.voters == 2) {
    context.progress.warn(
        "etcd will have two voting members and need both: from then on the loss of either server stops writes, until "
        "another one joins "
        "(sudo pgdba node token)");
  }
  return out;
}

// Its place in etcd first: the same command again then still finds the server on the list.
Outcome<void> forget(Context& context, EtcdMembers& etcd, dcs::Store& store, const NodeFile& node,
                     const Server& leaving, const Places& places) {
  const auto soon = [&] { return context.loop.after(6s); };
  if (places.successor) {
    auto votes = wait_until(node, context.loop.after(30s), "etcd to promote another server to voting member", [&] {
      return net::run_blocking(context.loop, etcd.promote(*places.successor, soon()), soon());
    });
    if (!votes) return votes;
  }
  if (places.leaving) {
    // For some seconds after members have lost or found each other etcd changes nothing.
    auto gone = wait_until(node, context.loop.after(30s), "etcd to remove the member", [&] {
      auto removed = net::run_blocking(context.loop, etcd.remove(*places.leaving, soon()), soon());
      if (removed) return removed;
      // The response may have been lost. The count excludes a member that lost its data and lists only itself.
      const auto left = net::run_blocking(context.loop, etcd.list(soon()), soon());
      const bool absent = left && left->size() + 1 >= places.members &&
                          std::ranges::count(*left, *places.leaving, &EtcdMember::id) == 0;
      return absent ? Result<void>() : removed;
    });
    if (!gone) return gone;
  }
  // The member that was just removed may be the one that is asked, or have led the others.
  return wait_until(node, context.loop.after(30s), "etcd to update the server list", [&] {
    return net::run_blocking(context.loop, remove_server(store, node.cluster, leaving.name, soon()), soon());
  });
}

bool only_looks(const Context& context, const Server& leaving, const NodeFile& node) {
  if (!context.progress.dry_run()) return false;
  context.progress.plan(fmt::format("would remove {} at {} from {}\n", leaving.name, leaving.address, node.cluster));
  return true;
}

// Empty if the key does not exist.
Result<std::string> read_cluster_key(net::Loop& loop, dcs::Store& store, const NodeFile& node, std::string_view name) {
  const std::string key = wire::key_prefix("service", node.cluster).append(name);
  const BootTime deadline = loop.after(3s);
  const auto range = net::run_blocking(loop, store.range_prefix(key, dcs::Read::linearizable, deadline), deadline);
  if (!range) return std::unexpected(range.error());
  const auto entry = std::ranges::find(range->kvs, key, &dcs::KeyValue::key);
  return entry == range->kvs.end() ? std::string() : entry->value;
}

// `node` still lists the server that was removed. With two data servers, a restart of one must not stop writes.
void report_strict_mode(Context& context, dcs::Store& store, const NodeFile& node, const Server& removed) {
  if (!removed.has_data() || std::ranges::count_if(node.servers, &Server::has_data) != 3) return;
  const auto ended = wait_until(node, context.loop.after(20s), "the leader", [&]() -> Result<void> {
    const auto config = read_cluster_key(context.loop, store, node, wire::keys::config);
    if (!config || wire::parse_strict_default(*config).applied) return fail(Errc::unavailable, "strict mode is on");
    if (const std::string note = wire::strict_suspension_note(*config); !note.empty()) context.progress.say(note);
    return {};
  });
  if (!ended)
    context.progress.warn("the leader has not ended strict mode yet: sudo pgdba status --name " + node.cluster);
}

Outcome<void> leave_here(Context& context, const NodeFile& node, const os::Identity& identity, const Server& self,
                         Duration timeout) {
  EtcdMembers etcd(context.loop, node);
  auto store = open_store(context.loop, node);
  if (!store) return std::unexpected(as_failure(store.error()));
  auto places = check_quorum(context, etcd, node, self);
  if (!places) return std::unexpected(places.error());
  if (only_looks(context, self, node)) return {};
  const std::string data =
      node.data_dir.empty() ? fmt::format("in {} will be deleted", node.state()) : "will be kept in " + node.data_dir;
  if (auto sure =
          context.progress.confirm(fmt::format("{} will leave {}, and its {} {}. Continue?", self.name, node.cluster,
                                               self.has_data() ? "copy of the data" : "etcd data", data));
      !sure)
    return sure;
  // The agent needs etcd for its switchover before it exits.
  if (auto done = stop_services(node, {"agent", "pooler", "keeper"}, identity, timeout); !done)
    return std::unexpected(as_failure(done.error()));
  if (auto own = refuse_registered_copy(context, node, timeout); !own) return own;
  if (self.has_data()) context.progress.phase("PostgreSQL is stopped; another server is the leader");
  if (auto done = forget(context, etcd, **store, node, self, *places); !done) return done;
  report_strict_mode(context, **store, node, self);
  if (auto done = stop_services(node, {"etcd"}, identity, 20s); !done) return std::unexpected(as_failure(done.error()));
  if (auto done = remove_everything(node); !done) return std::unexpected(as_failure(done.error()));
  context.progress.phase(fmt::format("{} has left {}", self.name, node.cluster));
  return {};
}

// A server with a new address does not respond at the recorded one, but still renews its member key and replicates.
Outcome<void> wait_unregistered(Context& context, dcs::Store& store, const NodeFile& node, const Server& server,
                                Duration timeout) {
  bool registered = false;
  auto done = wait_until(node, context.loop.after(timeout), "etcd", [&]() -> Result<void> {
    const auto value = read_cluster_key(context.loop, store, node, wire::keys::member(server.name));
    if (!value) return std::unexpected(value.error());
    if (value->empty()) return {};
    if (!std::exchange(registered, true))
      context.progress.say(fmt::format("waiting for the lease of {} to expire", server.name));
    return fail(Errc::unavailable, "the member key exists");
  });
  if (done || !registered) return done;
  return give_up(
      Exit::refused,
      fmt::format("{} does not respond at {}, but is still registered in etcd; nothing was changed", server.name,
                  server.address),
      fmt::format("sudo pgdba node stop --cluster {0}   (on {1}; if its address has changed: sudo pgdba node "
                  "set-address --cluster {0})",
                  node.cluster, server.name));
}

// Only the leader changes the synchronous set. In strict mode, it keeps the last standby.
void report_sync_set(Context& context, dcs::Store& store, const NodeFile& node, const Server& server) {
  const auto left = wait_until(node, context.loop.after(20s), "the leader", [&]() -> Result<void> {
    const auto sync = read_cluster_key(context.loop, store, node, wire::keys::sync).and_then(wire::parse_sync);
    if (sync && sync->leader != server.name && !sync->standbys.contains(server.name)) return {};
    return fail(Errc::unavailable, "the synchronous set has not changed");
  });
  if (left) {
    context.progress.phase(server.name + " is not in the synchronous set");
  } else {
    context.progress.warn(
        fmt::format("{} has not left the synchronous set yet: sudo pgdba status --name {}", server.name, node.cluster));
  }
}

Outcome<void> forget_dead(Context& context, const NodeFile& node, const Server& dead, Duration timeout) {
  const Target target = node_target(node);
  Rest rest(context.loop, target.credentials, target.tls);
  const std::string probe =
      dead.has_data() ? https(dead.address, kRestPort) + "/liveness" : https(dead.address, kJoinPort) + "/roles";
  if (rest.call({.url = probe}, 2s)) {
    return give_up(Exit::refused, fmt::format("{} is still running and would continue outside the cluster", dead.name),
                   fmt::format("sudo pgdba node leave   on {}", dead.name));
  }
  EtcdMembers etcd(context.loop, node);
  auto store = open_store(context.loop, node);
  if (!store) return std::unexpected(as_failure(store.error()));
  auto places = check_quorum(context, etcd, node, dead);
  if (!places) return std::unexpected(places.error());
  if (only_looks(context, dead, node)) return {};
  if (auto sure = context.progress.confirm(
          fmt::format("Remove {} permanently? If it returns, it will have to join again.", dead.name));
      !sure)
    return sure;
  if (auto done = wait_unregistered(context, **store, node, dead, timeout); !done) return done;
  if (auto done = forget(context, etcd, **store, node, dead, *places); !done) return done;
  context.progress.phase(fmt::format("{} was removed from {}", dead.name, node.cluster));
  report_strict_mode(context, **store, node, dead);
  if (dead.has_data()) report_sync_set(context, **store, node, dead);
  return {};
}

}  // namespace

Done node_leave(Context& context, const NodeOptions& options) {
  if (auto root = need_root(); !root) return std::unexpected(root.error());
  auto node = find_node(options);
  if (!node) return std::unexpected(node.error());
  if (auto own = refuse_copy(context.loop, *node); !own) return std::unexpected(own.error());
  auto identity = os::choose_identity(node->state());
  auto store = open_store(context.loop, *node);
  if (!identity) return std::unexpected(as_failure(identity.error()));
  if (node->self.role == Role::pooler) return leave_as_pooler_host(context, *node, *identity, options);
  if (!store) return std::unexpected(as_failure(store.error()));
  auto servers = ask(context, read_servers(**store, node->cluster, context.loop.after(6s)), "etcd");
  if (!servers) return std::unexpected(servers.error());
  node->servers = std::move(*servers);
  const std::string name = options.server.empty() ? node->self.name : options.server;
  const auto leaving = std::ranges::find(node->servers, name, &Server::name);
  // The replacement of this server can have the same name.
  if (name == node->self.name && leaving != node->servers.end() && leaving->address != node->self.address)
    return removed_from_cluster(*node);
  if (leaving == node->servers.end() &&
      std::ranges::count(newest_pooler_hosts(context, *node), name, &Server::name) > 0)
    return remove_pooler_host(context, **store, *node, name);
  if (leaving == node->servers.end())
    return give_up(
        Exit::usage, fmt::format("{} has no server named {}", node->cluster, name),
        (name == node->self.name ? "sudo pgdba node reset --cluster " : "pgdba node list --cluster ") + node->cluster);
  if (leaving->has_data() && std::ranges::count_if(node->servers, &Server::has_data) == 1)
    return give_up(Exit::refused,
                   fmt::format("{} is the last server of {} and holds the only copy of the data", name, node->cluster),
                   fmt::format("sudo pgdba node stop --cluster {0} && sudo pgdba node reset --cluster {0}   (on "
                               "each server; removes the cluster and keeps its files)",
                               node->cluster));
  const Server& server = *leaving;
  const auto timeout = from_seconds(options.timeout_s);
  auto done = name == node->self.name ? leave_here(context, *node, *identity, server, timeout)
                                      : forget_dead(context, *node, server, timeout);
  if (!done) return std::unexpected(done.error());
  return Exit::done;
}

Outcome<std::string> node_replace(Context& context, const NodeOptions& options) {
  NodeOptions replacement = options;
  if (const auto node = find_node(options)) {
    if (!node->self.has_data())
      return give_up(Exit::refused, "this host cannot issue tokens; nothing was changed",
                     "the same command on a data server");
    for (const auto& hosts :
         {node->servers, node->poolers, newest_servers(context, *node), newest_pooler_hosts(context, *node)}) {
      const auto host = std::ranges::find(hosts, options.server, &Server::name);
      if (host != hosts.end()) replacement.role = role_name(host->role);
    }
  }
  auto gone = node_leave(context, options);
  if (!gone) return std::unexpected(gone.error());
  if (context.progress.dry_run()) return std::string();
  return node_token(context, replacement);
}

}  // namespace pgdba::deploy
