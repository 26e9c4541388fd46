// Servers that are in before their member is the primary.
//
// A login costs more than a commit, and a primary stops only when each of its backends has ended. So while a switchover
// is announced, a pool trades idle servers of the old primary for connections to the candidate.
//
// Invariants: a server that was opened ahead is lent only after its member has become the leader and it has answered
// the verify question since; else it is closed. It counts against all limits, and no client hears of its failure. Of
// the servers that wait for a promotion at least one asks; the others rest, for their questions would slow it down.
#include <algorithm>

#include "pool/core.h"
#include "pool/login/server_login.h"
#include "pool/servers/cluster_state.h"

namespace pgdba::pool {

namespace {

constexpr Micros kUnused =
    1s;  // a server that has been idle for longer is not needed in the first moments of the next primary

std::vector<Server*> servers_ahead(Pool& pool) {
  std::vector<Server*> found;
  for (ServerList* list : {&pool.busy, &pool.arriving}) {
    for (Server& server : *list) {
      if (server.arrival.ahead) found.push_back(&server);
    }
  }
  return found;
}

bool asks_for_promotion(const Server& server) {
  return server.arrival.early && server.chore != Chore::none;
}

}  // namespace

// The route has another candidate than before, or none.
void Core::expect_candidate(Pool& pool) {
  pool.to_trade = 0;
  for (Server* server : servers_ahead(pool)) close_server(*server, "the switchover was canceled");
  if (route(pool.database->route).candidate.empty()) return;
  while (!pool.idle.empty() && over(pool.idle.back().since, now_, kUnused))
    close_server(pool.idle.back(), "the primary is about to move");
  const auto shared = std::ranges::count_if(pool.lent, [](const Server& server) {
    return server.client != nullptr && !server.replication && !server.client->session_mode &&
           server.client->session.pins == 0;
  });
  // A quarter stays, for clients are served until the pooler holds them.
  pool.to_trade = static_cast<int>((pool.idle.size() + static_cast<size_t>(shared)) * 3 / 4);
}

// Only idle servers go: a pool whose clients need all that it has keeps it.
void Core::trade_servers(Pool& pool) {
  while (pool.to_trade > 0 && !pool.idle.empty() && pool.connecting < settings_.connects_at_once && !pool.paused &&
         !paused_) {
    --pool.to_trade;
    close_server(pool.idle.back(), "the primary is about to move");
    if (ledger_.take_server(pool, pool_size(pool)) != Ledger::Verdict::taken) continue;
    Server& server = add_server(pool);
    server.arrival.ahead = true;
    server.member = route(pool.database->route).candidate;
    host_.connect(server);
  }
}

// The route has a newer leadership. Servers of other members stay of the older one, and end with it.
void Core::keep_servers_ahead(Pool& pool) {
  const RouteState& state = route(pool.database->route);
  for (Server* server : servers_ahead(pool)) {
    if (server->member != state.leader) continue;
    server->term = state.term;
    server->arrival.ahead = false;
    server->arrival.early = server->state == ServerState::busy;
    server->arrival.since = now_;
  }
}

// This one has heard that the promotion is not over.
void Core::wait_for_promotion(Server& server) {
  if (std::ranges::any_of(server.pool->busy, asks_for_promotion)) return;
  start_chore(server, Chore::verify, directory_.verify_query(*server.pool) + std::string(kAfterAPause));
}

// Resting servers ask: all of them once another has heard that the gate is open, else one, unless another does.
void Core::rouse_servers(Pool& pool, Rouse which) {
  if (which == Rouse::one && std::ranges::any_of(pool.busy, asks_for_promotion)) return;
  std::vector<Server*> resting;
  for (Server& server : pool.busy) {
    if (server.arrival.early && server.chore == Chore::none && (which == Rouse::all || resting.empty()))
      resting.push_back(&server);
  }
  for (Server* server : resting) {
    if (server->dead || !server->arrival.early) continue;
    if (settings_.rules.verify_after_promotion)
      start_chore(*server, Chore::verify, directory_.verify_query(pool));
    else
      server->arrival.early = false, accepted(*server);
  }
}

}  // namespace pgdba::pool
