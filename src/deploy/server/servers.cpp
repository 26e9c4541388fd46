#include "deploy/server/servers.h"

#include <fmt/format.h>

#include "dcs/etcd.h"
#include "deploy/common/secrets.h"

namespace pgdba::deploy {

namespace {

Task<Result<void>> change(dcs::Store& store, dcs::Op op, BootTime deadline) {
  dcs::Txn txn;
  txn.then_ops.push_back(std::move(op));
  auto done = co_await store.txn(std::move(txn), deadline);
  if (!done) co_return std::unexpected(done.error());
  co_return Result<void>{};
}

}  // namespace

net::PgTarget superuser_at(const NodeFile& node, const std::string& host, uint16_t port) {
  net::PgTarget out;
  out.host = host;
  out.port = port;
  out.user = kSuperuser;
  out.passfile = node.passfile();
  out.application_name = "pgdba_node";
  out.sslmode = "verify-ca";
  out.sslrootcert = node.authority_certificate();
  // Else libpq looks for one in root's home, which is closed to the cluster's user, and gives up.
  // PostgreSQL would reject the certificate of a pooler host, and libpq ignores a missing file.
  out.sslcert = node.self.role == Role::pooler ? node.in_directory("no-client.crt") : node.certificate();
  out.sslkey = node.key();
  return out;
}

Result<std::unique_ptr<dcs::Store>> open_store(net::Loop& loop, const NodeFile& node) {
  dcs::EtcdOptions options;
  options.endpoints = node.etcd_urls();
  options.tls.ca_file = node.authority_certificate();
  options.tls.cert_file = node.certificate();
  options.tls.key_file = node.key();
  options.connect_timeout = 1s;
  return dcs::make_etcd_store(loop, std::move(options));
}

Result<std::vector<Server>> parse_servers(const dcs::Range& range) {
  std::vector<Server> out;
  for (const auto& entry : range.kvs) {
    auto server = parse_server(entry.value);
    if (!server) return std::unexpected(std::move(server.error()).context(entry.key));
    out.push_back(std::move(*server));
  }
  return out;
}

Task<Result<std::vector<Server>>> read_servers(dcs::Store& store, std::string cluster, BootTime deadline) {
  auto range = co_await store.range_prefix(servers_prefix(cluster), dcs::Read::linearizable, deadline);
  co_return range.and_then(parse_servers);
}

Task<Result<void>> put_server(dcs::Store& store, std::string cluster, Server server, BootTime deadline) {
  dcs::Op op = dcs::Op::put(servers_prefix(cluster) + server.name, format_server(server));
  co_return co_await change(store, std::move(op), deadline);
}

Task<Result<void>> put_servers(dcs::Store& store, std::string cluster, std::vector<Server> servers, BootTime deadline) {
  dcs::Txn txn;
  for (const Server& server : servers)
    txn.then_ops.push_back(dcs::Op::put(servers_prefix(cluster) + server.name, format_server(server)));
  auto done = co_await store.txn(std::move(txn), deadline);
  if (!done) co_return std::unexpected(done.error());
  co_return Result<void>{};
}

Task<Result<void>> remove_server(dcs::Store& store, std::string cluster, std::string name, BootTime deadline) {
  dcs::Op op = dcs::Op::remove(servers_prefix(cluster) + name);
  co_return co_await change(store, std::move(op), deadline);
}

}  // namespace pgdba::deploy
