#include "pool/servers/primary_refusal.h"

#include <vector>

#include "pool/closer.h"
#include "pool/login/client_login.h"
#include "pool/recovery/recovery_driver.h"
#include "pool/registry.h"

namespace pgdba::pool {

namespace {

constexpr std::string_view kUseAnotherPooler = "this pooler cannot reach the primary: connect to another pooler";
constexpr CloseReason kLoginRefused{.sqlstate = "57P03", .text = kUseAnotherPooler};
constexpr CloseReason kSessionRefused{.sqlstate = "08006", .text = kUseAnotherPooler};

}  // namespace

bool PrimaryRefusal::refuses_login(Client& client) {
  if (!route(Route::primary).unreachable || state_.paused) return false;
  const std::string& database = client.login->database;  // empty before the startup packet, and for a cancel request
  if (database.empty() || state_.is_paused(database) || !directory_.leads_to_primary(database)) return false;
  client.close(kLoginRefused);
  return true;
}

bool PrimaryRefusal::applies_to(const Pool& pool) const {
  return pool.database->route == Route::primary && !pool.paused;
}

void PrimaryRefusal::close_servers() {
  if (!route(Route::primary).unreachable || state_.paused) return;
  for (const auto& pool : use<Registry>().pools()) {
    if (!applies_to(*pool)) continue;
    close_queues(*pool);
    close_servers(*pool);
  }
}

void PrimaryRefusal::close_clients() {
  if (!route(Route::primary).unreachable || state_.paused) return;
  for (const auto& pool : use<Registry>().pools()) {
    if (applies_to(*pool)) close_queues(*pool);  // a client whose request had not been sent has returned to its queue
  }
  std::vector<Client*> clients;
  for (Client& client : use<Registry>().clients()) {
    if (client.state == ClientState::login || (client.recovery && applies_to(*client.pool))) clients.push_back(&client);
  }
  for (Client* client : clients) {
    if (client->state == ClientState::login)
      refuses_login(*client);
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
