#include "pool/registry.h"

namespace pgdba::pool {

namespace {

size_t hash_of_names(std::string_view database, std::string_view user) {
  return std::hash<std::string_view>{}(database)*31 + std::hash<std::string_view>{}(user);
}

}  // namespace

void Registry::notify_server_closed() const {
  if (server_closed_) server_closed_();
}

void Registry::remove(const Pool& pool) {
  std::erase_if(by_names_, [&](const auto& each) { return each.second == &pool; });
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
  const size_t hash = hash_of_names(database.name, server_user);
  for (auto [at, end] = by_names_.equal_range(hash); at != end; ++at) {
    if (at->second->database == &database && at->second->user == server_user) return *at->second;
  }
  auto pool = std::make_unique<Pool>();
  pool->agenda = &state_.agenda;
  pool->database = &database;
  pool->user = server_user;
  pool->user_settings = user;
  pool->mode = settings_.pool_mode;
  if (database.pool_mode) pool->mode = *database.pool_mode;
  if (user != nullptr && user->pool_mode) pool->mode = *user->pool_mode;
  pool->welcome.defaults = parameters_.empty();
  pool->share = ledger_.share(*pool);
  pool->paused = state_.paused_databases.contains(database.name);
  by_names_.emplace(hash, pool.get());
  pools_.push_back(std::move(pool));
  return *pools_.back();
}

Pool* Registry::find_pool(std::string_view database, std::string_view user) {
  for (auto [at, end] = by_names_.equal_range(hash_of_names(database, user)); at != end; ++at) {
    if (at->second->database->name == database && at->second->user == user) return at->second;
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
