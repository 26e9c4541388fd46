#include "pool/admin.h"

#include <utility>

#include "pool/servers/routing.h"

namespace pgdba::pool {

namespace {

bool concerns(const Pool& pool, std::string_view database) {
  return database.empty() || pool.database->entry() == database;
}

constexpr std::string_view kRemoved = "database removed";  // PgBouncer's message for KILL

}  // namespace

// Closes unused servers, and marks the others to be closed when they are released.
void Admin::retire_servers(Pool& pool, std::string_view why) {
  std::vector<Server*> unused;
  for (ServerList* list : {&pool.idle, &pool.arriving}) {
    for (Server& server : *list) unused.push_back(&server);
  }
  for (ServerList* list : {&pool.assigned, &pool.busy}) {
    for (Server& server : *list) {
      if (server.login) {  // never assigned
        unused.push_back(&server);
        continue;
      }
      recall(server, why);
    }
  }
  for (Server* server : unused) server->close(why);
}

void Admin::retire(Server& server, std::string_view why) {
  server.retire(why);
  recall(server, why);
}

// Also for a client that is not pinned yet, because its running transaction may pin it.
void Admin::recall(Server& server, std::string_view why) {
  server.close_when_free = true;
  if (server.close_reason.empty()) server.close_reason = why;
  const Client* client = server.client;
  if (client != nullptr && !client->session_mode && !client->replication && !server.recall.is_linked())
    recalled_.push_back(server);
}

void Admin::progress() {
  // Closed servers are freed, and thereby leave the list, only afterwards.
  for (Server& server : recalled_) {
    if (is_due_for_recall(server)) use<RecoveryDriver>().server_lost(server, LossCause::superseded, std::string(server.close_reason));
  }
}

void Admin::pause(std::string_view database) {
  if (database.empty())
    context_.paused = true;
  else
    context_.paused_databases.emplace(database);
  for (size_t i = 0; i < use<Registry>().pools().size(); ++i) {
    Pool& pool = *use<Registry>().pools()[i];
    if (!concerns(pool, database)) continue;
    if (!database.empty()) pool.paused = true;
    publish(pool);
    retire_servers(pool, "pause mode");
  }
}

bool Admin::resume(std::string_view database) {
  if (database.empty()) {
    if (!std::exchange(context_.paused, false)) return false;
  } else {
    auto found = context_.paused_databases.find(database);
    if (found == context_.paused_databases.end()) return false;
    context_.paused_databases.erase(found);
  }
  for (size_t i = 0; i < use<Registry>().pools().size(); ++i) {
    Pool& pool = *use<Registry>().pools()[i];
    if (!concerns(pool, database)) continue;
    if (!database.empty()) pool.paused = false;
    pool.wake();
  }
  return true;
}

void Admin::kill(std::string_view database) {
  if (database.empty()) context_.paused = true;
  else context_.paused_databases.emplace(database);
  for (size_t i = 0; i < use<Registry>().pools().size(); ++i) {
    Pool& pool = *use<Registry>().pools()[i];
    if (!concerns(pool, database)) continue;
    if (!database.empty()) pool.paused = true;
    publish(pool);
    retire_servers(pool, kRemoved);
  }
  std::vector<Client*> clients;
  for (Client& client : use<Registry>().clients()) {
    if (client.pool != nullptr && concerns(*client.pool, database)) clients.push_back(&client);
  }
  for (Client* client : clients) client->close({.text = kRemoved});
  for (size_t i = 0; i < use<Registry>().pools().size(); ++i) {
    Pool& pool = *use<Registry>().pools()[i];
    if (!concerns(pool, database)) continue;
    std::vector<Server*> servers;
    for (ServerList* list : {&pool.idle, &pool.assigned, &pool.busy, &pool.arriving}) {
      for (Server& server : *list) servers.push_back(&server);
    }
    for (Server* server : servers) server->close(kRemoved);
  }
}

void Admin::forget_failures() {
  for (size_t i = 0; i < use<Registry>().pools().size(); ++i) {
    use<Registry>().pools()[i]->failure.reset();
    use<Registry>().pools()[i]->logged_failures.clear();
    use<Registry>().pools()[i]->wake();
  }
}

void Admin::set_mode(Pool& pool, PoolMode mode) {
  pool.mode = mode;
  if (mode != PoolMode::session) return;
  for (Client& client : use<Registry>().clients()) {
    if (client.pool == &pool) client.session_mode = true;
  }
}

void Admin::reconnect(std::string_view database) {
  for (size_t i = 0; i < use<Registry>().pools().size(); ++i) {
    Pool& pool = *use<Registry>().pools()[i];
    if (!concerns(pool, database)) continue;
    pool.times.reconnected_at = now();
    pool.failure.reset();
    retire_servers(pool, "database configuration changed");
  }
}

bool Admin::kill_client(uint64_t id) {
  for (Client& client : use<Registry>().clients()) {
    if (shown_id(client) != id || client.own) continue;
    client.close({.text = "admin forced disconnect"});
    return true;
  }
  return false;
}

void Admin::close_clients(const Database& of, const CloseReason& reason) {
  std::vector<Client*> clients;
  for (Client& client : use<Registry>().clients()) {
    if (client.pool != nullptr && client.pool->database == &of) clients.push_back(&client);
  }
  for (Client* client : clients) client->close(reason);
}

void Admin::set_disabled(std::string_view database, bool disabled) {
  if (disabled) {
    context_.disabled_databases.emplace(database);
  } else if (auto found = context_.disabled_databases.find(database); found != context_.disabled_databases.end()) {
    context_.disabled_databases.erase(found);
  }
}

RemainingServers Admin::remaining(std::string_view database) const {
  RemainingServers left;
  for (const auto& pool : use<Registry>().pools()) {
    if (!concerns(*pool, database)) continue;
    left.servers += pool->servers + pool->orphans + pool->observers;
    for (const ServerList* list : {&pool->idle, &pool->assigned, &pool->busy}) {
      for (const Server& server : *list) left.marked += server.close_when_free ? 1 : 0;
    }
  }
  return left;
}

void Admin::pause_all(bool paused) {
  context_.paused = paused;
  if (paused) {
    for (const auto& pool : use<Registry>().pools()) {
      for (Server& server : pool->assigned) {
        if (server.client != nullptr && !server.client->session_mode && !server.replication) recall(server, "pause mode");
      }
    }
    return;
  }
  for (size_t i = 0; i < use<Registry>().pools().size(); ++i) {  // a pool may be added meanwhile
    use<Registry>().pools()[i]->wake();
  }
}

void Admin::close_waiting(const CloseReason& reason) {
  for (size_t i = 0; i < use<Registry>().pools().size(); ++i) {
    for (ClientQueue* queue : {&use<Registry>().pools()[i]->waiting, &use<Registry>().pools()[i]->logins}) {
      while (!queue->empty()) queue->front().close(reason);
    }
  }
}

void Admin::close_all_clients(const CloseReason& reason) {
  context_.paused = true;  // so that their servers are not assigned again
  for (Client& client : use<Registry>().clients()) client.close(reason);
}

bool Admin::drop_pool(Pool& pool) {
  if (pool.clients != 0 || pool.servers != 0 || pool.orphans != 0 || pool.observers != 0 || pool.asked || pool.paused || !pool.waiting.empty() || !pool.logins.empty()) return false;
  publish(pool);
  if (pool.share != nullptr) ledger_.drop_share(pool);
  use<Registry>().remove(pool);
  return true;
}

}  // namespace pgdba::pool
