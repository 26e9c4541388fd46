#include "pool/pools/registry.h"

#include "base/base64.h"

namespace pgdba::pool {

namespace {

size_t hash_of_names(std::string_view database, std::string_view user) {
  return std::hash<std::string_view>{}(database) * 31 + std::hash<std::string_view>{}(user);
}

}  // namespace

void Registry::notify_server_closed() const {
  if (server_closed_) server_closed_();
}

void Registry::remove(const Pool& pool) {
  for (const auto& each : pools_) each->readers.pools.clear();
  std::erase_if(by_names_, [&](const auto& each) { return each.second == &pool; });
  std::erase_if(pools_, [&](const auto& each) { return each.get() == &pool; });
}

void Registry::sweep() {
  statements_.sweep();
  parameters_.sweep();
  catalogs_.sweep();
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
  pool->context = &context_;
  pool->ledger = &ledger_;
  pool->statements = &statements_;
  pool->catalog.catalogs = &catalogs_;
  pool->database = &database;
  pool->user = server_user;
  pool->user_settings = user;
  pool->mode = settings_.pool_mode;
  if (database.pool_mode) pool->mode = *database.pool_mode;
  if (user != nullptr && user->pool_mode) pool->mode = *user->pool_mode;
  pool->welcome.defaults = parameters_.empty();
  pool->share = ledger_.share(*pool);
  pool->paused = context_.paused_databases.contains(database.entry());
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

// Random, in PgBouncer's format: the first bit is 0. With peers, bytes 1 and 2 are peer_id and the last two bits are
// set.
uint64_t Registry::new_cancel_key(Client& client) {
  constexpr int kAttempts = 64;  // with peers there are only 32,512 process IDs
  for (int attempt = 0;; ++attempt) {
    std::array<uint8_t, 8> bytes{};
    host_.random(bytes);
    bytes[0] = std::max<uint8_t>(bytes[0] & 0x7f, 1);  // above every process ID of Linux
    if (settings_.peer_id != 0) {
      bytes[1] = static_cast<uint8_t>(settings_.peer_id & 0xff);
      bytes[2] = static_cast<uint8_t>(settings_.peer_id >> 8);
      bytes[7] |= kHops;
    }
    uint64_t key = 0;
    for (const uint8_t byte : bytes) key = key << 8 | byte;
    if (keys_.contains(key)) continue;
    client.owns_pid = ledger_.claim_pid(static_cast<uint32_t>(key >> 32), context_.worker);
    if (client.owns_pid || attempt >= kAttempts) return key;
  }
}

void Registry::add_key(Client& client) {
  client.cancel_key = new_cancel_key(client);
  keys_[client.cancel_key] = &client;
}

Client* Registry::find_key(uint64_t key) const {
  const auto found = keys_.find(key);
  return found == keys_.end() ? nullptr : found->second;
}

std::string Environment::nonce() const {
  std::array<uint8_t, 18> bytes{};
  host_.random(bytes);
  return base64_encode({reinterpret_cast<const char*>(bytes.data()), bytes.size()});
}

}  // namespace pgdba::pool
