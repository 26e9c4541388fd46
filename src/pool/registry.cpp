#include "pool/registry.h"

namespace pgdba::pool {

void Registry::notify_server_closed() const {
  if (server_closed_) server_closed_();
}

void Registry::remove(const Pool& pool) {
  std::erase_if(pools_, [&](const auto& each) { return each.get() == &pool; });
}

void Registry::free_all() {
  clients_.clear_and_dispose([](Client* client) { delete client; });
  for (const auto& pool : pools_) {
    for (ServerList* list : {&pool->idle, &pool->assigned, &pool->busy, &pool->arriving}) {
      list->clear_and_dispose([](Server* server) { delete server; });
    }
  }
  free_dead();
}

Pool& Registry::pool_for(Database& database, const std::string& server_user, const User* user) {
  for (const auto& pool : pools_) {
    if (pool->database == &database && pool->user == server_user) return *pool;
  }
  auto pool = std::make_unique<Pool>();
  pool->database = &database;
  pool->user = server_user;
  pool->user_settings = user;
  pool->mode = settings_.pool_mode;
  if (database.pool_mode) pool->mode = *database.pool_mode;
  if (user != nullptr && user->pool_mode) pool->mode = *user->pool_mode;
  pool->welcome.defaults = parameters_.empty();
  pool->share = ledger_.share(*pool);
  pool->paused = state_.paused_databases.contains(database.name);
  pools_.push_back(std::move(pool));
  return *pools_.back();
}

Pool* Registry::find_pool(std::string_view database, std::string_view user) {
  for (const auto& pool : pools_) {
    if (pool->database->name == database && pool->user == user) return pool.get();
  }
  return nullptr;
}

void Registry::free_dead() {
  for (Conn* conn : dead_) {
    if (conn->is_client)
      delete static_cast<Client*>(conn);
    else
      delete static_cast<Server*>(conn);
  }
  dead_.clear();
}

}  // namespace pgdba::pool
