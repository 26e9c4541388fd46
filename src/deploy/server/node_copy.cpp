#include "deploy/server/node_copy.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdio>
#include <thread>
#include <utility>
#include <vector>

#include "base/text.h"
#include "deploy/keeper.h"
#include "deploy/server/addresses.h"
#include "deploy/server/node_common.h"
#include "deploy/wait.h"
#include "net/http_client.h"
#include "net/tls.h"
#include "os/files.h"
#include "wire/keys.h"

namespace pgdba::deploy {

namespace {

// Another machine may have received the address, so an open port is not sufficient.
bool serves_cluster_certificate(net::Loop& loop, const NodeFile& node, const std::string& address) {
  net::TlsClientOptions options;
  options.ca_file = node.authority_certificate();
  options.cert_file = node.certificate();
  options.key_file = node.key();
  const auto tls = net::TlsContext::client(options);
  if (!tls) return false;
  for (const uint16_t port : {kJoinPort, kRestPort, kEtcdPort}) {
    const auto url = net::parse_url(https(address, port));
    if (!url) continue;
    net::HttpConnection connection(loop, *url, *tls);
    const BootTime deadline = loop.after(1s);
    if (net::run_blocking(loop, connection.connect(deadline), deadline + 100ms)) return true;
  }
  return false;
}

}  // namespace

std::string find_original(net::Loop& loop, const NodeFile& node) {
  // An interrupted `set-address` may have been started while the original was down.
  std::vector<std::string> addresses = split(os::read_prefix(previous_address_file(node), 4096), ' ');
  if (std::ranges::count(addresses, node.self.address) == 0) addresses.push_back(node.self.address);
  for (const std::string& address : addresses) {
    if (!has_address(address) && serves_cluster_certificate(loop, node, address)) return address;
  }
  return {};
}

Outcome<void> refuse_copy(net::Loop& loop, const NodeFile& node) {
  const std::string original = find_original(loop, node);
  if (original.empty()) return {};
  std::string next = fmt::format("sudo pgdba node reset --cluster {}   (to join as a new server", node.cluster);
  if (node.self.has_data())
    next += fmt::format("; to keep the data for a separate cluster: sudo pgdba node reset --cluster {} --separate",
                        node.cluster);
  return give_up(Exit::refused,
                 fmt::format("this machine is a copy of {}, which is running at {}; nothing was changed",
                             node.self.name, original),
                 next + ")");
}

Outcome<void> refuse_registered_copy(Context& context, const NodeFile& node, Duration timeout) {
  if (has_address(node.self.address) || !node.self.has_data()) return {};
  const auto store = open_store(context.loop, node);
  if (!store) return std::unexpected(as_failure(store.error()));
  const std::string key = wire::key_prefix("service", node.cluster) + wire::keys::member(node.self.name);
  bool registered = false;
  for (const Wait wait(context.loop.after(timeout), 250ms);;) {
    const BootTime deadline = context.loop.after(3s);
    const auto range =
        net::run_blocking(context.loop, (*store)->range_prefix(key, dcs::Read::linearizable, deadline), deadline);
    // etcd is unreachable if this server had its only voting member.
    if (range ? std::ranges::count(range->kvs, key, &dcs::KeyValue::key) == 0 : !registered) return {};
    if (!std::exchange(registered, true))
      context.progress.say(fmt::format("waiting for the lease of {} to expire", node.self.name));
    if (!wait.more()) break;
  }
  return give_up(Exit::refused,
                 fmt::format("{} is stopped here but still registered in etcd, so this machine may be a copy of it; "
                             "the cluster was not changed",
                             node.self.name),
                 fmt::format("sudo pgdba node start --cluster {}   (once this machine can reach {})", node.cluster,
                             node.self.address));
}

bool may_start_service(const std::string& argument) {
  for (const std::string& cluster : clusters_here()) {
    const auto node = read_node_file(cluster);
    if (!node || (argument != cluster && argument != node->yaml() && argument != node->pooler_ini())) continue;
    if (has_address(node->self.address)) return true;
    net::Loop loop;
    auto allowed = refuse_copy(loop, *node);
    // A pooler host has no data and no vote.
    if (allowed && node->self.role == Role::pooler) return true;
    // The network may not be configured yet. This also limits the rate of restarts.
    for (int i = 0; i < 40 && !has_address(node->self.address); ++i) std::this_thread::sleep_for(250ms);
    if (has_address(node->self.address)) return true;
    if (allowed) allowed = check_own_address(*node);
    if (!allowed) fmt::print(stderr, "pgdba: not starting: {}: {}\n", allowed.error().text, allowed.error().next);
    return allowed.has_value();
  }
  return true;
}

}  // namespace pgdba::deploy
