// Owns the pools and connections of one worker, except for orphans, and what its pools share.
//
// Invariant: a closed connection stays allocated until free_dead() at the end of the round.
#pragma once

#include <functional>
#include <unordered_map>

#include "pool/pools/component.h"

namespace pgdba::pool {

// In the last byte of a key: how many peers may still pass it on.
inline constexpr uint8_t kHops = 3;

class Registry : Component<> {
 public:
  using Component::Component;
  [[nodiscard]] const std::vector<std::unique_ptr<Pool>>& pools() const { return pools_; }
  [[nodiscard]] ClientList& clients() { return clients_; }
  [[nodiscard]] const ClientList& clients() const { return clients_; }
  [[nodiscard]] bool has_dead() const { return !dead_.empty(); }
  void add(Client& client) { clients_.push_back(client); }
  void free_later(Conn& conn) { dead_.push_back(&conn); }
  void watch_servers(std::function<void()> closed) { server_closed_ = std::move(closed); }
  void notify_server_closed() const;
  void remove(const Pool& pool);
  void free_all();
  Pool& pool_for(Database& database, const std::string& server_user, const User* user);  // creates it if needed
  Pool* find_pool(std::string_view database, std::string_view user);
  void free_dead();
  void sweep();  // forgets the statements, parameters and catalogs that nothing uses

  void add_key(Client& client);
  void remove_key(const Client& client) { keys_.erase(client.cancel_key); }
  [[nodiscard]] Client* find_key(uint64_t key) const;

 private:
  uint64_t new_cancel_key(Client& client);

  StatementTable statements_{context_.digest};
  Catalogs catalogs_{ledger_.ddl_counters};
  std::unordered_map<uint64_t, Client*> keys_;
  std::vector<std::unique_ptr<Pool>> pools_;
  std::unordered_multimap<size_t, Pool*> by_names_;  // a hash of the database and the user
  ClientList clients_;
  std::vector<Conn*> dead_;
  std::function<void()> server_closed_;
};

}  // namespace pgdba::pool
