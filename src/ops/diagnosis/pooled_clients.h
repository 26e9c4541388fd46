// Reads from the poolers' admin consoles which client uses which server process. Also works with PgBouncer.
#pragma once

#include "net/pq.h"

namespace pgdba::ops {

struct PooledBackend {
  int64_t pid = 0;
  int64_t source_port = 0;  // as client_port in pg_stat_activity: -1 for a Unix socket
  std::string pooler;
  std::string client;  // empty: none is assigned
};

struct PooledClients {
  std::vector<PooledBackend> backends;
  int64_t waiting = 0;  // clients that wait for a server connection
  std::vector<std::string> problems;
};

PooledClients read_pooled_clients(net::Loop& loop, const std::vector<net::PgTarget>& poolers, Duration timeout);

// "10.0.0.1:5000", or "local" for a Unix socket.
std::string client_address(const std::string& host, int64_t port);

}  // namespace pgdba::ops
