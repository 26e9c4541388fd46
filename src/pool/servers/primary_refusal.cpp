#include "pool/servers/primary_refusal.h"

#include <vector>

namespace pgdba::pool {

namespace {

constexpr CloseReason kSessionRefused{.sqlstate = "08006", .text = kUseAnotherPooler};

}  // namespace

bool PrimaryRefusal::applies_to(const Pool& pool) const {
  return pool.database->route == Route::primary && !pool.paused;
}

void PrimaryRefusal::close_servers() {
  if (!route(Route::primary).unreachable || context_.paused) return;
  for (const auto& pool : use<Registry>().pools()) {
    if (!applies_to(*pool)) continue;
    close_queues(*pool);
    close_servers(*pool);
  }
}

void PrimaryRefusal::close_clients() {
  if (!route(Route::primary).unreachable || context_.paused) return;
  for (const auto& pool : use<Registry>().pools()) {
    if (applies_to(*pool)) close_queues(*pool);  // a client whose request had not been sent has returned to its queue
  }
  std::vector<Client*> clients;
  for (Client& client : use<Registry>().clients()) {
    if (client.state == ClientState::login || (client.recovery && applies_to(*client.pool))) clients.push_back(&client);
  }
  for (Client* client : clients) {
    if (client->state == ClientState::login)
      use<ClientAuthenticator>().refuses_unreachable(*client);
    else
      client->close(kSessionRefused);  // recovery turns this into 08007 for a commit in doubt
  }
}

void PrimaryRefusal::close_queues(Pool& pool) {
  for (ClientQueue* queue : {&pool.waiting, &pool.sessions}) {
    while (!queue->empty()) queue->front().close(kSessionRefused);
  }
  for (ClientQueue* queue : {&pool.logins, &pool.replicas}) {
    while (!queue->empty()) queue->front().close(kLoginRefused);
  }
}

void PrimaryRefusal::close_servers(Pool& pool) {
  std::vector<Server*> servers;
  for (ServerList* list : {&pool.idle, &pool.assigned, &pool.busy, &pool.arriving}) {
    for (Server& server : *list) servers.push_back(&server);
  }
  for (Server* server : servers) use<RecoveryDriver>().server_lost(*server, LossCause::superseded, kPrimaryUnreachable);
}

}  // namespace pgdba::pool
