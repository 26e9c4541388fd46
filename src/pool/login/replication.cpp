#include "pool/login/replication.h"

#include "pool/login/admission.h"
#include "pool/login/client_login.h"
#include "pool/login/connect_failures.h"
#include "pool/login/server_login.h"
#include "pool/servers/connector.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

void Replication::admit(Client& client, Pool& pool) {
  client.pool = &pool;
  client.request_at = now();
  ++pool.clients;
  ++pool.stats.logins;
  if (use<ConnectFailures>().fails_fast(pool)) return use<ConnectFailures>().fail_fast(client);
  client.state = ClientState::welcome;  // `login` is kept for the server's startup packet
  want_input(client, false);
  pool.replicas.push_back(client);
  pool.wake();
}

void Replication::open_servers(Pool& pool) {
  while (!pool.replicas.empty() && may_assign(pool) && !use<ConnectFailures>().delays_retry(pool)) {
    Client& client = pool.replicas.front();
    pool.replicas.pop_front();  // an eviction can call this function again
    if (use<Connector>().launch(pool, use<Connector>().pool_size(pool), Connector::Evict::ours_too, &client) == Ledger::Verdict::taken) continue;
    pool.replicas.push_front(client);
    return;
  }
}

void Replication::accepted(Server& server) {
  Client& client = *server.client;
  Pool& pool = *server.pool;
  use<ConnectFailures>().flush_log(server);
  client.session.parameters = server.parameters;
  client.session.greeting.version = pool.welcome.version;
  std::string bytes;
  for (const auto& [name, value] : server.login->welcome) wire::append_parameter_status(bytes, name, value);
  server.login.reset();
  client.login.reset();
  client.state = ClientState::active;
  move_to(server, ServerState::active, pool.assigned);
  ++pool.stats.assignments;
  pool.stats.wait_us += static_cast<uint64_t>(now() - client.request_at);
  use<Admission>().send_ready(client, std::move(bytes));
}

}  // namespace pgdba::pool
