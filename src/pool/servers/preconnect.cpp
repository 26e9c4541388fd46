#include "pool/servers/preconnect.h"

#include <algorithm>

namespace pgdba::pool {

namespace {

constexpr Micros kUnused = 1s;  // a server that has been idle for longer is not needed right after the switchover

std::vector<Server*> preconnected_servers(Pool& pool) {
  std::vector<Server*> found;
  for (ServerList* list : {&pool.busy, &pool.arriving}) {
    for (Server& server : *list) {
      if (server.arrival.preconnected) found.push_back(&server);
    }
  }
  return found;
}

}  // namespace

void Preconnector::candidate_changed(Pool& pool) {
  pool.to_trade = 0;
  for (Server* server : preconnected_servers(pool)) server->close("the switchover was canceled");
  if (route(pool.database->route).candidate.empty()) return;
  while (!pool.idle.empty() && over(pool.idle.back().since, now(), kUnused))
    pool.idle.back().close("the primary is about to move");
  const auto shared = std::ranges::count_if(pool.assigned, [](const Server& server) {
    return server.client != nullptr && !server.replication && !server.client->session_mode &&
           server.client->session.pins() == 0;
  });
  // A quarter remains, because clients are served until the pooler holds them.
  pool.to_trade = static_cast<int>((pool.idle.size() + static_cast<size_t>(shared)) * 3 / 4);
}

void Preconnector::replace_idle_servers(Pool& pool) {
  for (; pool.traded > 0; --pool.traded) {
    const std::string& candidate = route(pool.database->route).candidate;
    auto slot = use<ConnectionSlots>().take(pool, candidate, ConnectionSlots::Need::spare);
    if (!slot || ledger_.take_server(pool, pool_size(pool)) != Ledger::Verdict::taken) continue;
    Server& server = use<Connector>().add_server(pool);
    server.slot = std::move(*slot);
    server.arrival.preconnected = true;
    server.member = candidate;
    host_.connect(server);
  }
  if (pool.to_trade == 0 || pool.idle.empty() || pool.connecting >= settings_.connects_at_once || pool.paused ||
      context_.paused)
    return;
  --pool.to_trade;
  ++pool.traded;
  pool.idle.back().close("the primary is about to move");
}

void Preconnector::keep_for_new_leader(Pool& pool) {
  const RouteState& state = route(pool.database->route);
  for (Server* server : preconnected_servers(pool)) {
    if (server->member != state.leader) continue;
    server->term = state.term;
    server->arrival.preconnected = false;
    server->arrival.early = server->state == ServerState::busy;
    server->arrival.since = now();
  }
}

}  // namespace pgdba::pool
