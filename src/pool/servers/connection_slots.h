// Keeps the pools of a worker within each server's max_connections (server_limit.h): it queues the pools that need a
// slot, and closes servers for them. Pools without login checks cannot read the limit, and count as foreign
// connections.
//
// Invariants: a server is closed before its replacement connects. A pool whose own clients wait keeps a new server for
// a short turn, and then yields it only to a pool that has none in service or at least two fewer.
#pragma once

#include <map>

#include "pool/pools/registry.h"

namespace pgdba::pool {

class ConnectionSlots : Component<Registry> {
 public:
  using Component::Component;
  enum class Need : uint8_t { spare, client };
  // For a new server at `member`, which may be empty. Nothing: no slot is free, and for Need::client the pool has been
  // queued. Null: no limit applies.
  std::optional<std::unique_ptr<Slot>> take(Pool& pool, const std::string& member, Need need);
  // True: the pool is queued, and nothing has changed since.
  [[nodiscard]] static bool waits(const Pool& pool) { return pool.slot_request && pool.slot_request->current; }
  static void reconsider(Pool& pool) {
    if (pool.slot_request) pool.slot_request->current = false;
  }
  void withdraw(Pool& pool);
  void arrived(Server& server);
  // False: the server has been closed.
  bool measured(Server& server);
  void closed(Server& server);
  // For a server that has just become idle. True: it has been closed.
  bool yields(Server& server) {
    return server.slot && server.slot->limit->claim() != ServerLimit::kNone && yields_to_claim(server);
  }
  void tick();

 private:
  void notify(const std::shared_ptr<ServerLimit>& limit);
  void serve(ServerLimit& limit);
  bool yields_to_claim(Server& server);
  [[nodiscard]] Server* longest_idle(const ServerLimit& limit) const;
  void evict(Server& server);
  void tick_pool(Pool& pool);

  struct Known {
    std::shared_ptr<ServerLimit> limit;
    bool in_cluster = false;
  };
  std::map<std::string, Known> limits_;  // by address
};

}  // namespace pgdba::pool
