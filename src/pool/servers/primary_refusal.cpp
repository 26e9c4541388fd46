#include "pool/servers/primary_refusal.h"

#include <vector>

#include "pool/core.h"
#include "pool/login/client_login.h"

namespace pgdba::pool {

namespace {

constexpr std::string_view kUseAnotherPooler = "this pooler cannot reach the primary: connect to another pooler";
constexpr Farewell kLoginRefused{.sqlstate = "57P03", .text = kUseAnotherPooler};
constexpr Farewell kSessionRefused{.sqlstate = "08006", .text = kUseAnotherPooler};

}  // namespace

bool PrimaryRefusal::refuses_login(Client& client) {
  if (!core_.route(Route::primary).unreachable || core_.paused_) return false;
  const std::string& database = client.login->database;  // empty before the startup packet, and for a cancel request
  if (database.empty() || core_.paused(database) || !core_.directory_.leads_to_primary(database)) return false;
  core_.close_client(client, kLoginRefused);
  return true;
}

bool PrimaryRefusal::applies_to(const Pool& pool) const {
  return pool.database->route == Route::primary && !pool.paused;
}

void PrimaryRefusal::tick() {
  if (!core_.route(Route::primary).unreachable || core_.paused_) return;
  std::vector<Pool*> pools;
  for (const auto& pool : core_.pools_) {
    if (applies_to(*pool)) pools.push_back(pool.get());
  }
  for (Pool* pool : pools) {
    close_queues(*pool);
    close_servers(*pool);
    close_queues(*pool);  // a client whose request had not been sent has returned to its queue
  }
  std::vector<Client*> clients;
  for (Client& client : core_.clients_) {
    if (client.state == ClientState::login || (client.recovery && applies_to(*client.pool))) clients.push_back(&client);
  }
  for (Client* client : clients) {
    if (client->dead) continue;
    if (client->state == ClientState::login)
      refuses_login(*client);
    else
      core_.close_client(*client, kSessionRefused);  // recovery turns this into 08007 for a commit in doubt
  }
}

void PrimaryRefusal::close_queues(Pool& pool) {
  for (ClientQueue* queue : {&pool.waiting, &pool.sessions}) {
    while (!queue->empty()) core_.close_client(queue->front(), kSessionRefused);
  }
  for (ClientQueue* queue : {&pool.newcomers, &pool.replicas}) {
    while (!queue->empty()) core_.close_client(queue->front(), kLoginRefused);
  }
}

void PrimaryRefusal::close_servers(Pool& pool) {
  std::vector<Server*> servers;
  for (ServerList* list : {&pool.idle, &pool.lent, &pool.busy, &pool.arriving}) {
    for (Server& server : *list) servers.push_back(&server);
  }
  for (Server* server : servers) core_.recoveries_.server_lost(*server, LossCause::superseded, kPrimaryUnreachable);
}

}  // namespace pgdba::pool
