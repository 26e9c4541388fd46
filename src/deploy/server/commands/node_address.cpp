// `pgdba node set-address`: adopts a new address of this server and keeps its data.
//
// An etcd member connects to its peers itself, so it counts toward the quorum before they know its new address. Every
// step can be repeated; previous_address_file() exists until the cluster has recorded the change.
//
// A learner is removed instead of updated: before 3.5.31 and 3.6.12, etcd lists an updated learner as a voter although
// it cannot vote. The keeper then adds a new member (etcd_repair.h). etcd refuses that while a voter is down, so the
// other services do not wait for it.
#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "deploy/server/addresses.h"
#include "deploy/server/dns_names.h"
#include "deploy/server/etcd/etcd_files.h"
#include "deploy/server/etcd/membership.h"
#include "deploy/server/host_certificate.h"
#include "deploy/server/keeper/renewal.h"
#include "deploy/server/node_common.h"
#include "deploy/server/node_copy.h"
#include "deploy/server/service_names.h"

namespace pgdba::deploy {

namespace {

constexpr const char* kNotOnCopy = "If this machine is a copy, it will replace the original. Continue?";

struct AddressChange {
  NodeFile node;                       // with the new address
  std::vector<std::string> addresses;  // under which the cluster may list this server, including interrupted attempts
};

Outcome<void> check_address_change(const AddressChange& change, const Membership& cluster) {
  const Server& self = change.node.self;
  bool listed = false;
  for (const Server& server : cluster.servers) {
    if (server.name == self.name) {
      listed = std::ranges::count(change.addresses, server.address) > 0;
    } else if (server.address == self.address) {
      return give_up(Exit::refused, fmt::format("{} is the address of {}", self.address, server.name),
                     "sudo pgdba node list --cluster " + change.node.cluster);
    }
  }
  if (!listed) return removed_from_cluster(change.node);
  for (const auto* hosts : {&cluster.servers, &change.node.poolers}) {
    if (auto unique = check_dns_name_is_unique(self, *hosts); !unique)
      return give_up(Exit::refused, unique.error().text, "the same command with another --address");
  }
  return {};
}

Result<void> publish_address(net::Loop& loop, const AddressChange& change) {
  const NodeFile& node = change.node;
  const auto cluster = query_membership(loop, node);
  if (!cluster) return std::unexpected(cluster.error());
  if (auto good = check_address_change(change, *cluster); !good) return fail(Errc::denied, good.error().text);
  const BootTime deadline = loop.after(10s);
  EtcdMembers etcd(loop, node, cluster->source);
  Server previous = node.self;
  for (const std::string& address : change.addresses) {
    if (address == node.self.address) continue;
    // Another server can have joined with this address since an interrupted attempt. Its member has no name at first.
    const auto holder = std::ranges::find(cluster->servers, address, &Server::address);
    if (holder != cluster->servers.end() && holder->name != node.self.name) continue;
    previous.address = address;
    const EtcdMember* member = cluster->member_of(previous);
    if (member == nullptr || (!member->name.empty() && member->name != node.self.name)) continue;
    auto request = member->learner ? etcd.remove(member->id, deadline)
                                   : etcd.update(member->id, etcd_peer_url(node.self), deadline);
    if (auto done = net::run_blocking(loop, std::move(request), deadline); !done) return done;
  }
  auto store = open_store(loop, node);
  if (!store) return std::unexpected(store.error());
  return net::run_blocking(loop, put_server(**store, node.cluster, node.self, deadline), deadline);
}

Result<void> write_address_files(net::Loop& loop, const NodeFile& node) {
  const auto key = os::read_file(node.certificate()).and_then(net::public_key_of);
  if (!key) return std::unexpected(key.error());
  const auto certificate = net::run_blocking(loop, new_certificate(loop, node, *key), loop.after(20s));
  if (!certificate) return std::unexpected(certificate.error());
  if (!node.self.dns_name.empty()) {
    if (auto named = check_certificate_names(*certificate, node.self, stored_service_names(node).names); !named)
      return fail(Errc::invalid, named.error().text + "; update pgdba on the servers that have the CA key");
  }
  if (auto done = os::write_atomic(node.certificate(), *certificate, 0644); !done) return done;
  if (auto done = node.self.etcd ? write_etcd_urls(node) : Result<void>(); !done) return done;
  return ensure_secrets(node).and_then([&](const Secrets& secrets) { return write_settings(node, secrets, false); });
}

// etcd cannot start with the data of a removed member. The member list decides, so that this also completes an attempt
// that was interrupted after the removal.
Result<void> retire_removed_etcd_data(Context& context, const NodeFile& node, const os::Identity& owner) {
  if (!node.self.etcd || !has_etcd_wal(node)) return {};
  const auto cluster = query_membership(context.loop, node);
  if (!cluster) return std::unexpected(cluster.error());
  const bool named = std::ranges::contains(cluster->members, node.self.name, &EtcdMember::name);
  if (named || cluster->member_of(node.self) != nullptr) return {};
  if (auto done = stop_services(node, {"etcd"}, owner, 60s); !done) return done;
  const os::ActAs act(owner);
  const auto kept = move_etcd_data_aside(node, context.loop.wall_now());
  if (!kept) return std::unexpected(kept.error());
  context.progress.say(fmt::format("replacing the etcd member of {}; its old data is in {}", node.self.name, *kept));
  return {};
}

Outcome<void> apply_address(Context& context, const AddressChange& change, const os::Identity& owner,
                            BootTime deadline) {
  const NodeFile& node = change.node;
  const auto failure = [&](const Error& error) { return as_failure(error, how_to_see_logs(node)); };
  const auto publish = [&] {
    return wait_until(node, deadline, "etcd to record the new address",
                      [&] { return publish_address(context.loop, change); });
  };
  {
    const os::ActAs act(owner);
    auto done = os::write_atomic(previous_address_file(node), join(change.addresses, " ")).transform_error(failure);
    // Another server signs a certificate only for the address in the server list.
    if (done && !node.self.authority) done = publish();
    if (!done) return done;
    done = wait_until(node, deadline, "the new certificate and configuration",
                      [&] { return write_address_files(context.loop, node); });
    if (!done) return done;
  }
  if (node.self.etcd) {
    if (auto done = start_services(node, {"etcd"}, owner); !done) return done.transform_error(failure);
  }
  if (auto done = publish(); !done) return done;
  auto retired = wait_until(node, deadline, "the check of this server's etcd member",
                            [&] { return retire_removed_etcd_data(context, node, owner); });
  if (!retired) return retired;
  return os::remove_tree(previous_address_file(node)).transform_error(failure);
}

}  // namespace

Done node_set_address(Context& context, const NodeOptions& options) {
  if (auto root = need_root(); !root) return std::unexpected(root.error());
  const auto node = find_node(options);
  if (!node) return std::unexpected(node.error());
  if (auto own = refuse_copy(context.loop, *node); !own) return std::unexpected(own.error());
  if (node->self.role == Role::pooler)
    return give_up(Exit::refused, "a pooler host has to join again to change its address",
                   fmt::format("sudo pgdba node replace {0} --cluster {1}   (on a data server; then here: sudo pgdba "
                               "node reset --cluster {1})",
                               node->self.name, node->cluster));
  const auto chosen =
      choose_address(options.address.empty() ? node->self.dns_name : options.address, node->self.address);
  if (!chosen) return std::unexpected(chosen.error());
  const std::string address = describe_address(chosen->address, chosen->dns_name);
  if (chosen->address == node->self.address && chosen->dns_name == node->self.dns_name &&
      !os::exists(previous_address_file(*node))) {
    context.progress.say(fmt::format("{} already has the address {}", node->self.name, address));
    return context.progress.dry_run() ? Exit::done : node_start(context, options);
  }
  AddressChange change{*node, split(os::read_prefix(previous_address_file(*node), 4096), ' ')};
  change.addresses.push_back(node->self.address);
  const auto cluster = query_membership(context.loop, *node);
  if (!cluster && !node->self.authority)
    return std::unexpected(as_failure(cluster.error(), "sudo pgdba node list --cluster " + node->cluster));
  const Membership known = cluster.value_or(Membership{{}, node->servers, {}});
  change.node.self.address = chosen->address;
  change.node.self.dns_name = chosen->dns_name;
  if (auto good = check_address_change(change, known); !good) return std::unexpected(good.error());
  change.addresses.push_back(chosen->address);
  change.node.servers = known.servers;
  *std::ranges::find(change.node.servers, node->self.name, &Server::name) = change.node.self;

  const std::string plan =
      fmt::format("change the address of {} from {} to {} and restart its services", node->self.name,
                  describe_address(change.addresses.front(), node->self.dns_name), address);
  if (context.progress.dry_run()) {
    context.progress.plan(fmt::format("would {}\n", plan));
    return Exit::done;
  }
  if (auto sure = context.progress.confirm(fmt::format("This will {}. {}", plan, kNotOnCopy)); !sure)
    return std::unexpected(sure.error());
  if (auto own = refuse_copy(context.loop, *node); !own) return std::unexpected(own.error());
  const auto owner = prepare_server(context, *node);
  if (!owner) return std::unexpected(owner.error());
  if (auto done = stop_services(*node, kAllServices, *owner, 60s); !done)
    return std::unexpected(as_failure(done.error(), how_to_see_logs(*node)));
  if (auto own = refuse_registered_copy(context, *node, from_seconds(options.timeout_s)); !own)
    return std::unexpected(own.error());
  const BootTime deadline = context.loop.after(from_seconds(options.timeout_s));
  if (auto done = apply_address(context, change, *owner, deadline); !done) return std::unexpected(done.error());
  context.progress.phase(fmt::format("{} has the address {}", node->self.name, address));
  return start_and_verify(context, change.node, *owner, deadline);
}

}  // namespace pgdba::deploy
