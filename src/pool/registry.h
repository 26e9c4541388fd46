// Owns the pools and connections of one worker, except for the servers in recovery/orphans.h.
//
// Invariant: a closed connection stays allocated until free_dead() at the end of the round, so a caller further up the
// stack can still test Conn::dead.
#pragma once

#include <functional>
#include <unordered_map>

#include "pool/component.h"

namespace pgdba::pool {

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

 private:
  std::vector<std::unique_ptr<Pool>> pools_;
  std::unordered_multimap<size_t, Pool*> by_names_;  // a hash of the database and the user
  ClientList clients_;
  std::vector<Conn*> dead_;
  std::function<void()> server_closed_;
};

}  // namespace pgdba::pool
