// What an administrator orders: PAUSE, RESUME, KILL, RECONNECT, DISABLE.
#include <algorithm>
#include <utility>

#include "pool/core.h"
#include "pool/login/client_login.h"
#include "pool/login/server_login.h"

namespace pgdba::pool {

namespace {

bool concerns(const Pool& pool, std::string_view database) {
  return database.empty() || pool.database->name == database;
}

constexpr std::string_view kRemoved = "database removed";  // PgBouncer's words for KILL

}  // namespace

// Closes what nobody uses, and marks the rest: it is closed as it is released.
void Core::let_go(Pool& pool, std::string_view why) {
  std::vector<Server*> unused;
  for (ServerList* list : {&pool.idle, &pool.arriving}) {
    for (Server& server : *list) unused.push_back(&server);
  }
  for (ServerList* list : {&pool.lent, &pool.busy}) {
    for (Server& server : *list) {
      if (server.login) {  // nobody has had it yet
        unused.push_back(&server);
        continue;
      }
      server.close_when_free = true;
      if (server.close_reason.empty()) server.close_reason = why;
    }
  }
  for (Server* server : unused) close_server(*server, why);
}

void Core::pause(std::string_view database) {
  if (database.empty())
    paused_ = true;
  else
    paused_databases_.emplace(database);
  for (size_t i = 0; i < pools_.size(); ++i) {
    Pool& pool = *pools_[i];
    if (!concerns(pool, database)) continue;
    if (!database.empty()) pool.paused = true;
    publish(pool);
    let_go(pool, "pause mode");
  }
}

bool Core::resume(std::string_view database) {
  if (database.empty()) {
    if (!std::exchange(paused_, false)) return false;
  } else {
    auto found = paused_databases_.find(database);
    if (found == paused_databases_.end()) return false;
    paused_databases_.erase(found);
  }
  for (size_t i = 0; i < pools_.size(); ++i) {
    Pool& pool = *pools_[i];
    if (!concerns(pool, database)) continue;
    if (!database.empty()) pool.paused = false;
    serve_queue(pool);
    open_servers(pool);
  }
  return true;
}

void Core::kill(std::string_view database) {
  if (database.empty()) paused_ = true;
  else paused_databases_.emplace(database);
  for (size_t i = 0; i < pools_.size(); ++i) {
    Pool& pool = *pools_[i];
    if (!concerns(pool, database)) continue;
    if (!database.empty()) pool.paused = true;
    publish(pool);
    let_go(pool, kRemoved);
  }
  std::vector<Client*> clients;
  for (Client& client : clients_) {
    if (client.pool != nullptr && concerns(*client.pool, database)) clients.push_back(&client);
  }
  for (Client* client : clients) close_client(*client, {.text = kRemoved});
  for (size_t i = 0; i < pools_.size(); ++i) {
    Pool& pool = *pools_[i];
    if (!concerns(pool, database)) continue;
    std::vector<Server*> servers;
    for (ServerList* list : {&pool.idle, &pool.lent, &pool.busy, &pool.arriving}) {
      for (Server& server : *list) servers.push_back(&server);
    }
    for (Server* server : servers) close_server(*server, kRemoved);
  }
}

void Core::forget_failures() {
  for (size_t i = 0; i < pools_.size(); ++i) {
    pools_[i]->failure.reset();
    pools_[i]->logged_failures.clear();
    open_servers(*pools_[i]);
  }
}

void Core::set_mode(Pool& pool, PoolMode mode) {
  pool.mode = mode;
  if (mode != PoolMode::session) return;
  for (Client& client : clients_) {
    if (client.pool == &pool) client.session_mode = true;
  }
}

// Somebody wants to make, drop or rename this database of the server, or takes it for a template: PostgreSQL waits five seconds for
// those who have a connection to it. Ours that nobody uses go, and whether it exists is left to the next login.
void Core::make_way(std::string_view server_database) {
  constexpr Moment kPatience = 6'000'000;
  for (size_t i = 0; i < pools_.size(); ++i) {
    Pool& pool = *pools_[i];
    if (pool.database->server_name != server_database) continue;
    pool.times.makes_way_until = now_ + kPatience;
    while (!pool.idle.empty()) close_server(pool.idle.front(), "a command needs exclusive access to the database");
    pool.failure.reset();
    if (pool.servers == 0) pool.welcome.known = false;
    for (ServerList* list : {&pool.busy, &pool.lent}) {
      for (Server& server : *list) {
        server.close_when_free = true;
        server.close_reason = "a command needs exclusive access to the database";
      }
    }
  }
}

int Core::give_way(const Crowding& crowding) {
  std::vector<Server*> idle;
  for (const auto& pool : pools_) {
    if (pool->database->name == crowding.database && pool->user == crowding.user) continue;
    if (!crowding.only_user.empty() && pool->user != crowding.only_user) continue;
    if (!crowding.only_database.empty() && pool->database->server_name != crowding.only_database) continue;
    for (Server& server : pool->idle) {
      if (server.address == crowding.address) idle.push_back(&server);
    }
  }
  std::ranges::stable_sort(idle, {}, &Server::since);
  idle.resize(std::min(idle.size(), static_cast<size_t>(crowding.servers)));
  for (Server* server : idle) {
    server->pool->times.makes_way_until = now_ + PoolAccess::kRemembered;  // min_pool_size must not take the slot back
    close_server(*server, "evicted for max_connections");
  }
  return static_cast<int>(idle.size());
}

void Core::reconnect(std::string_view database) {
  for (size_t i = 0; i < pools_.size(); ++i) {
    Pool& pool = *pools_[i];
    if (!concerns(pool, database)) continue;
    pool.times.reconnected_at = now_;
    pool.failure.reset();
    let_go(pool, "database configuration changed");
  }
}

bool Core::kill_client(uint64_t shown_id) {
  for (Client& client : clients_) {
    if (Core::shown_id(client) != shown_id || client.own) continue;
    close_client(client, {.text = "admin forced disconnect"});
    return true;
  }
  return false;
}

void Core::close_clients(const Database& of, const Farewell& farewell) {
  std::vector<Client*> clients;
  for (Client& client : clients_) {
    if (client.pool != nullptr && client.pool->database == &of) clients.push_back(&client);
  }
  for (Client* client : clients) close_client(*client, farewell);
}

void Core::set_disabled(std::string_view database, bool disabled) {
  if (disabled) {
    disabled_.emplace(database);
  } else if (auto found = disabled_.find(database); found != disabled_.end()) {
    disabled_.erase(found);
  }
}

bool Core::paused(std::string_view database) const {
  return database.empty() ? paused_ : paused_databases_.contains(database);
}

Core::Remaining Core::remaining(std::string_view database) const {
  Remaining left;
  for (const auto& pool : pools_) {
    if (!concerns(*pool, database)) continue;
    left.servers += pool->servers + pool->orphans;
    for (const ServerList* list : {&pool->idle, &pool->lent, &pool->busy}) {
      for (const Server& server : *list) left.marked += server.close_when_free ? 1 : 0;
    }
  }
  return left;
}

}  // namespace pgdba::pool
