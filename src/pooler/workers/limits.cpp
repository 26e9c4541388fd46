#include "pooler/workers/limits.h"

#include <utility>

namespace pgdba::pooler {

namespace {

const std::string kConsoleDatabase = "pgbouncer";  // its database

bool full(const std::map<std::string, int>& counts, const std::string& name, int limit) {
  if (limit <= 0) return false;
  auto found = counts.find(name);
  return found != counts.end() && found->second >= limit;
}

void drop(std::map<std::string, int>& counts, const std::string& name) {
  auto found = counts.find(name);
  if (found != counts.end() && --found->second <= 0) counts.erase(found);
}

class SharedServerLimit final : public pool::ServerLimit {
  void lock() override { mutex_.lock(); }
  void unlock() override { mutex_.unlock(); }

  std::mutex mutex_;
};

}  // namespace

void Limits::configure(const pool::Settings& settings) {
  std::lock_guard lock(mutex_);
  settings_ = settings;
}

Limits::Verdict Limits::take_server(const pool::Pool& pool, int limit) {
  std::lock_guard lock(mutex_);
  const pool::Database& database = *pool.database;
  const pool::User* own = pool.user_settings;
  Shared& shared = pools_[{database.name, pool.user}];
  if (limit > 0 && shared.servers >= limit) return Verdict::pool_full;
  const int user_limit = own != nullptr && own->max_connections ? *own->max_connections : settings_.max_user_connections;
  if (full(servers_of_database_, database.name, database.max_connections.value_or(settings_.max_db_connections)) ||
      full(servers_of_user_, pool.user, user_limit)) {
    return Verdict::others_full;
  }
  ++shared.servers;
  if (shared.share) shared.share->servers = shared.servers;
  ++servers_of_database_[database.name];
  ++servers_of_user_[pool.user];
  return Verdict::taken;
}

void Limits::give_server(const pool::Pool& pool) { give_server(pool.database->name, pool.user); }

void Limits::give_server(const std::string& database, const std::string& user) {
  std::lock_guard lock(mutex_);
  auto found = pools_.find({database, user});
  Shared& shared = found->second;
  --shared.servers;
  // Without a share nobody points at it.
  if (shared.share) shared.share->servers = shared.servers;
  else if (shared.servers <= 0) pools_.erase(found);
  drop(servers_of_database_, database);
  drop(servers_of_user_, user);
}

std::shared_ptr<pool::ServerLimit> Limits::limit_of(const std::string& address) {
  std::lock_guard lock(mutex_);
  std::shared_ptr<pool::ServerLimit>& limit = by_address_[address];
  if (!limit) limit = std::make_shared<SharedServerLimit>();
  return limit;
}

pool::PoolShare* Limits::share(const pool::Pool& pool) {
  if (workers_ <= 1) return nullptr;
  std::lock_guard lock(mutex_);
  Shared& shared = pools_[{pool.database->name, pool.user}];
  if (!shared.share) {
    shared.share = std::make_unique<pool::PoolShare>();
    shared.share->workers = workers_;
  }
  ++shared.pools;
  return shared.share.get();
}

void Limits::drop_share(const pool::Pool& pool) {
  std::lock_guard lock(mutex_);
  auto found = pools_.find({pool.database->name, pool.user});
  if (--found->second.pools > 0) return;
  found->second.share.reset();
  if (found->second.servers <= 0) pools_.erase(found);
}

Limits::PinVerdict Limits::take_pin(const pool::Pool& pool) {
  std::lock_guard lock(mutex_);
  const auto takes_last = [](const std::map<std::string, int>& pins, const std::string& name, int limit) {
    return limit == 1 || full(pins, name, limit - 1);
  };
  const pool::Database& database = *pool.database;
  const std::optional<int> of_user = pool.user_settings != nullptr ? pool.user_settings->max_connections : std::nullopt;
  if (takes_last(pins_of_database_, database.name, database.max_connections.value_or(settings_.max_db_connections)))
    return PinVerdict::last_of_database;
  if (takes_last(pins_of_user_, pool.user, of_user.value_or(settings_.max_user_connections))) return PinVerdict::last_of_user;
  ++pins_of_database_[database.name];
  ++pins_of_user_[pool.user];
  return PinVerdict::taken;
}

void Limits::give_pin(const pool::Pool& pool) {
  std::lock_guard lock(mutex_);
  drop(pins_of_database_, pool.database->name);
  drop(pins_of_user_, pool.user);
}

bool Limits::claim_pid(uint32_t pid, size_t worker) {
  std::lock_guard lock(mutex_);
  return workers_by_pid_.try_emplace(pid, static_cast<uint32_t>(worker)).second;
}

void Limits::release_pid(uint32_t pid) {
  std::lock_guard lock(mutex_);
  workers_by_pid_.erase(pid);
}

std::optional<size_t> Limits::worker_of(uint32_t pid) {
  std::lock_guard lock(mutex_);
  const auto found = workers_by_pid_.find(pid);
  return found == workers_by_pid_.end() ? std::nullopt : std::optional<size_t>(found->second);
}

std::string Limits::take_client(const pool::Client& client, const pool::Database& database) {
  std::lock_guard lock(mutex_);
  if (!closed_.empty()) return closed_;
  if (settings_.max_client_conn > 0 && clients_ + consoles_ >= settings_.max_client_conn) {
    return "no more connections allowed (max_client_conn)";
  }
  if (full(clients_of_database_, database.name, database.max_client_connections.value_or(settings_.max_db_client_connections))) {
    return "client connections exceeded (max_db_client_connections)";
  }
  const int user_limit = client.user != nullptr && client.user->max_client_connections ? *client.user->max_client_connections
                                                                                        : settings_.max_user_client_connections;
  if (full(clients_of_user_, client.user_name, user_limit)) {
    return "client connections exceeded (max_user_client_connections)";
  }
  ++clients_;
  ++clients_of_database_[database.name];
  ++clients_of_user_[client.user_name];
  return "";
}

void Limits::give_client(const pool::Client& client, const pool::Database& database) {
  std::lock_guard lock(mutex_);
  --clients_;
  drop(clients_of_database_, database.name);
  drop(clients_of_user_, client.user_name);
}

std::string Limits::take_console(const std::string& user, const pool::User* own, bool administrator) {
  std::lock_guard lock(mutex_);
  if (!administrator && full(clients_of_database_, kConsoleDatabase, settings_.max_db_client_connections)) {
    return "client connections exceeded (max_db_client_connections)";
  }
  const int limit = own != nullptr && own->max_client_connections ? *own->max_client_connections : settings_.max_user_client_connections;
  if (!administrator && full(clients_of_user_, user, limit)) return "client connections exceeded (max_user_client_connections)";
  ++consoles_;
  ++clients_of_database_[kConsoleDatabase];
  ++clients_of_user_[user];
  return "";
}

void Limits::give_console(const std::string& user) {
  std::lock_guard lock(mutex_);
  --consoles_;
  drop(clients_of_database_, kConsoleDatabase);
  drop(clients_of_user_, user);
}

void Limits::close(std::string why) {
  std::lock_guard lock(mutex_);
  closed_ = std::move(why);
}

int Limits::clients() const {
  std::lock_guard lock(mutex_);
  return clients_;
}

}  // namespace pgdba::pooler
