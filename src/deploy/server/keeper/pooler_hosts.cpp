#include "deploy/server/keeper/pooler_hosts.h"

#include <fmt/format.h>

#include "deploy/common/rotation_files.h"
#include "deploy/server/host_certificate.h"
#include "deploy/server/monitoring/state.h"
#include "deploy/server/setup/setup.h"
#include "os/files.h"

namespace pgdba::deploy {

namespace {

std::string pooler_hosts_key(const NodeFile& node) {
  return fmt::format("/pgdba/{}/poolers", node.cluster);
}

Result<JoinRequest> authenticate_pooler_host(const NodeFile& node, const std::string& body) {
  auto request = parse_request(body);
  if (!request) return request;
  const auto secrets = ensure_secrets(node);
  if (!secrets) return std::unexpected(secrets.error());
  auto accepted =
      read_rotation(node.in_directory("secrets")).value_or(wire::PasswordRotation()).both_passwords("pooler");
  accepted.push_back(secrets->pooler);
  const auto matches = [&](const Secret& password) {
    return !password.empty() && net::sha256_hex(password.reveal()) == net::sha256_hex(request->secret.reveal());
  };
  if (std::ranges::none_of(accepted, matches))
    return fail(Errc::denied,
                fmt::format("wrong password: sudo pgdba cluster set-password {} --name {}", kPoolerUser, node.cluster));
  return request;
}

}  // namespace

Task<Result<PoolerHosts>> read_pooler_hosts(dcs::Store& store, const NodeFile& node, BootTime deadline) {
  const auto range = co_await store.range_prefix(pooler_hosts_key(node), dcs::Read::linearizable, deadline);
  if (!range) co_return std::unexpected(range.error());
  PoolerHosts list;
  if (!range->kvs.empty()) {
    const auto value = wire::parse_json_value(range->kvs.front().value);
    if (!value) co_return std::unexpected(value.error());
    list.hosts = servers_of(*value);
    list.revision = range->kvs.front().mod;
  } else if (!node.poolers.empty()) {
    list.hosts = node.poolers;
    const auto restored = co_await write_pooler_hosts(store, node, list, deadline);
    if (!restored) co_return std::unexpected(restored.error());
  }
  co_return list;
}

Task<Result<void>> write_pooler_hosts(dcs::Store& store, const NodeFile& node, PoolerHosts& list, BootTime deadline) {
  std::ranges::sort(list.hosts, {}, &Server::name);
  dcs::Txn txn;
  txn.compares.push_back(dcs::Compare::mod_is(pooler_hosts_key(node), list.revision));
  txn.then_ops.push_back(
      dcs::Op::put(pooler_hosts_key(node), wire::format_json_value(json_of(list.hosts), JsonStyle::compact)));
  const auto result = co_await store.txn(std::move(txn), deadline);
  if (!result) co_return std::unexpected(result.error());
  if (!result->succeeded)
    co_return fail(Errc::conflict, "the list of pooler hosts was changed concurrently; try again");
  list.revision = result->header.revision;
  co_return Result<void>();
}

Task<Result<wire::JsonValue>> answer_pooler_host(net::Loop& loop, dcs::Store& store, NodeFile node, std::string path,
                                                 std::string body, std::string peer_address) {
  const auto request = authenticate_pooler_host(node, body);
  if (!request) co_return std::unexpected(request.error());
  const BootTime deadline = loop.after(2s);
  auto list = co_await read_pooler_hosts(store, node, deadline);
  if (!list) co_return std::unexpected(std::move(list.error()).context("etcd"));
  auto names = co_await read_service_names(store, node, deadline);
  if (!names) co_return std::unexpected(std::move(names.error()).context("etcd"));
  wire::JsonValue out;
  out.set("monitoring", monitoring_enabled(node)).set("service_names", json_of(names->list));
  if (path != "/pooler/state") {
    const auto host = std::ranges::find(list->hosts, request->name, &Server::name);
    if (host == list->hosts.end() || host->address != request->address || host->address != peer_address)
      co_return fail(Errc::denied,
                     fmt::format("{} at {} is not a pooler host of {}", request->name, peer_address, node.cluster));
    if (path == "/pooler/leave") {
      list->hosts.erase(host);
    } else if (path == "/pooler/renew") {
      const auto certificate = read_authority(node).and_then(
          [&](const net::Authority& ca) { return sign_host(ca, request->public_key, *host, names->list.names); });
      const auto expiry = certificate.and_then(net::certificate_ends);
      if (!expiry) co_return std::unexpected(expiry.error());
      host->certificate_ends = format_utc(*expiry);
      out.set("certificate", *certificate);
    } else {
      co_return fail(Errc::not_found, "unknown request");
    }
    const auto written = co_await write_pooler_hosts(store, node, *list, deadline);
    if (!written) co_return std::unexpected(written.error());
  }
  out.set("servers", json_of(node.servers)).set("poolers", json_of(list->hosts));
  co_return out.set("authority", os::read_file(node.authority_certificate()).value_or(""));
}

}  // namespace pgdba::deploy
