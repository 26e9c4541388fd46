#include "ops/diagnosis/pooled_clients.h"

#include <fmt/format.h>

#include <map>

#include "base/host_port.h"
#include "ops/diagnosis/ask_postgres.h"

namespace pgdba::ops {

namespace {

void add_backends(const std::string& pooler, const net::Rows& servers, const net::Rows& clients, PooledClients& out) {
  std::map<std::string, std::string> client_by_server;
  for (size_t row = 0; row < clients.size(); ++row) {
    if (clients.text(row, "state") == "waiting") ++out.waiting;
    client_by_server[text_at(clients, row, "link")] =
        client_address(text_at(clients, row, "addr"), clients.integer(row, "port").value_or(0));
  }
  for (size_t row = 0; row < servers.size(); ++row) {
    const int64_t port = servers.text(row, "addr") == "unix" ? -1 : servers.integer(row, "local_port").value_or(0);
    out.backends.push_back(
        {servers.integer(row, "remote_pid").value_or(0), port, pooler, client_by_server[text_at(servers, row, "ptr")]});
  }
}

Task<Result<void>> read_pooler(net::Loop& loop, net::PgTarget target, BootTime deadline, PooledClients& out) {
  const std::string pooler = client_address(target.host, target.port);
  const std::string show_servers = "SHOW SERVERS", show_clients = "SHOW CLIENTS";
  target.dbname = "pgbouncer";
  target.application_name = "pgdba_top";
  net::PgConnection console(loop);
  if (auto open = co_await console.connect(std::move(target), deadline); !open) co_return open;
  const auto servers = co_await console.query(show_servers, {}, deadline);
  if (!servers) co_return std::unexpected(servers.error());
  const auto clients = co_await console.query(show_clients, {}, deadline);
  if (!clients) co_return std::unexpected(clients.error());
  add_backends(pooler, *servers, *clients, out);
  co_return Result<void>();
}

Task<Result<PooledClients>> read_poolers(net::Loop& loop, std::vector<net::PgTarget> poolers, BootTime deadline) {
  PooledClients out;
  std::vector<Task<Result<void>>> tasks;
  for (const net::PgTarget& pooler : poolers) tasks.push_back(read_pooler(loop, pooler, deadline, out));
  const auto results = co_await net::all(loop, std::move(tasks));
  for (size_t i = 0; i < results.size(); ++i) {
    if (!results[i])
      out.problems.push_back(fmt::format("clients of the pooler on {}: {}", poolers[i].host, results[i].error().text));
  }
  co_return out;
}

}  // namespace

PooledClients read_pooled_clients(net::Loop& loop, const std::vector<net::PgTarget>& poolers, Duration timeout) {
  if (poolers.empty()) return {};
  net::forget_libpq_environment();
  const BootTime deadline = loop.after(timeout);
  auto clients = net::run_blocking(loop, read_poolers(loop, poolers, deadline), deadline + 300ms);
  if (!clients) return {{}, 0, {"clients of the poolers: " + clients.error().text}};
  return std::move(*clients);
}

std::string client_address(const std::string& host, int64_t port) {
  if (host == "unix" || port < 0) return "local";
  if (host.empty()) return "";
  return host_port(host, port);
}

}  // namespace pgdba::ops
