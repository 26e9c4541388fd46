#include "pool/servers/routing.h"

#include <algorithm>

#include "pool/servers/connection_slots.h"

namespace pgdba::pool {

bool is_due_for_recall(const Server& server) {
  const Client* client = server.client;
  if (!server.recall.is_linked() || client == nullptr || client->recovery) return false;
  // The pin for a pending signal ends by itself.
  return (client->session.pins() & ~trace::signaled) != 0 && client->pass == 0 && server.pass == 0 &&
         server.internal_query == InternalQuery::none && server.hidden_queries == 0 && server.requests.clean() &&
         server.transaction.status() == 'I';
}

void Routing::retire(Route which, const std::function<bool(const Server&)>& keep, std::string_view why) {
  for (size_t i = 0; i < use<Registry>().pools().size(); ++i) {  // a pool may be added meanwhile
    Pool& pool = *use<Registry>().pools()[i];
    if (pool.database->route != which) continue;
    std::vector<Server*> idle;
    for (Server& server : pool.idle) {
      if (!keep(server)) idle.push_back(&server);
    }
    for (ServerList* list : {&pool.assigned, &pool.busy}) {
      for (Server& server : *list) {
        if (server.close_when_free || keep(server)) continue;
        server.close_later(why);
      }
    }
    for (Server* server : idle) server->close(why);
  }
}

void Routing::set_route(Route which, RouteState state) {
  RouteState& known = context_.routes[static_cast<size_t>(which)];
  const bool newer = state.term > known.term;
  const bool other_role = which == Route::primary && state.standby != known.standby;
  const bool other_candidate = newer || state.candidate != known.candidate;
  if (state.term < known.term) state.open = false;  // no server is assigned on outdated state
  state.term = std::max(state.term, known.term);
  state.held_since = !is_held(state, context_)  ? state.fresh_until
                     : is_held(known, context_) ? known.held_since
                                                : now();
  known = std::move(state);
  for (size_t i = 0; i < use<Registry>().pools().size(); ++i) {
    Pool& pool = *use<Registry>().pools()[i];
    if (pool.database->route != which) continue;
    // A client with target_session_attrs leaves after the greeting, so no server connection would correct it.
    if (other_role) use<Admission>().report_hot_standby(pool, known.standby ? "on" : "off");
    if (newer) {
      pool.failure.reset();  // a failure of the old leader does not apply to the new one
      pool.logged_failures.clear();
      pool.gated_since.clear();
      pool.times.tcp_until = 0;
      ConnectionSlots::reconsider(pool);
      use<Preconnector>().keep_for_new_leader(pool);
      std::vector<Server*> old;
      for (ServerList* list : {&pool.idle, &pool.assigned, &pool.busy, &pool.arriving}) {
        for (Server& server : *list) {
          if (server.term < known.term && settings_.rules.newest_term_only) old.push_back(&server);
        }
      }
      for (Server* server : old)
        use<RecoveryDriver>().server_lost(*server, LossCause::superseded, "the primary has moved");
      use<ServerVerifier>().poll_promotion(pool, ServerVerifier::Poll::one);
    }
    pool.readers.known = false;
    if (is_for_readers(pool) && !is_member_pool(pool)) use<ReplicaReads>().reroute(pool);
    if (other_candidate) use<Preconnector>().candidate_changed(pool);
    resume_sessions(pool);
    pool.wake();
  }
}

bool Routing::session_waits(Client& client, std::string_view in) {
  if (in.empty() || in[0] == wire::frontend::terminate) return false;
  const Server& server = *client.server;
  if (!held(*client.pool)) return is_due_for_recall(server);
  if (client.pass != 0 || client.replication || server.transaction.status() != 'I' || server.copying) return false;
  client.want_input(false);
  if (client.is_linked()) return true;
  client.request_at = now();
  client.notified = false;
  client.pool->sessions.push_back(client);
  return true;
}

// Continues the sessions that still have their servers, because the primary has not changed.
void Routing::resume_sessions(Pool& pool) {
  while (!pool.sessions.empty() && !held(pool)) {
    Client& client = pool.sessions.front();
    client.unlink();
    client.resume();
  }
}

RouteLoad Routing::load(Route which, std::vector<const Client*>* in_flight) const {
  RouteLoad load;
  // An upgrade stops the replicas as well, so their transactions are drained with those of the primary.
  const bool with_readers = which == Route::primary && route(which).upgrade_until != 0;
  for (const auto& pool : use<Registry>().pools()) {
    if (pool->database->route != which && !(with_readers && is_for_readers(*pool))) continue;
    for (const Server& server : pool->assigned) {
      // A switchover waits neither for replication connections nor for idle sessions.
      const bool keeps =
          server.client != nullptr && (server.client->session_mode || server.client->session.pins() != 0);
      const bool rests = keeps && server.requests.empty() && server.transaction.status() == 'I' && !server.copying &&
                         server.internal_query == InternalQuery::none;
      load.assigned += server.replication || rests ? 0 : 1;
      if (in_flight != nullptr && !server.replication && !rests && server.client != nullptr)
        in_flight->push_back(server.client);
    }
    if (pool->database->route == which) load.waiting += static_cast<int>(pool->waiting.size() + pool->sessions.size());
    if (pool->database->route == which && pool->slot_request) load.waiting += static_cast<int>(pool->logins.size());
  }
  return load;
}

}  // namespace pgdba::pool
