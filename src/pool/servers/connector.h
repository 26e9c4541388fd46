// Opens server connections within the limits of a pool, and evicts idle ones to make room.
//
// Invariants: the ledger counts a server before it connects. While a pool has no working server, or its last attempt
// has failed, only one connection at a time is opened for waiting clients, apart from the reserve pool.
#pragma once

#include "pool/pools/registry.h"
#include "pool/servers/connection_slots.h"
#include "pool/servers/server_picker.h"
#include "pool/servers/worker_sharing.h"

namespace pgdba::pool {

inline constexpr uint32_t kLastBackendPid =
    1 << 22;  // Linux has no higher one; poolers give their clients random numbers

// Between the attempts to use a server that is Server::beyond_limits.
inline TimePoint helper_retry_delay(int attempts) {
  constexpr int kMostDoublings = 4;
  return Micros(100ms).count() << std::min(attempts, kMostDoublings);
}

class Connector : Component<ConnectionSlots, Registry, ServerPicker, WorkerSharing> {
 public:
  using Component::Component;
  enum class Evict : uint8_t { no, others, ours_too };
  // Closes the servers of a database that a command creates, drops, renames or copies. PostgreSQL waits five seconds
  // for such connections. The next login finds out whether the database exists.
  void make_way(std::string_view server_database);
  // Closes idle servers whose connection slots another pool needs. Returns their number.
  int give_way(const Crowding& crowding);
  // Opens one server per waiting client, up to connects_at_once. The first is opened alone, so that a wrong password is
  // tried only once and a promotion is not slowed down.
  void open_servers(Pool& pool, bool may_ask = true);
  // `limit`: the pool's maximum over all workers; 0: none. `dedicated`: the only client that will use the server.
  Ledger::Verdict launch(Pool& pool, int limit, Evict evict, Client* dedicated = nullptr);
  // The ledger must have counted it, unless it is to be Server::beyond_limits.
  Server& add_server(Pool& pool);
  void server_closed(Server& server);

 private:
  void launch_for_replication(Pool& pool);
  void launch_for_queue(Pool& pool, bool may_ask);
  void open_reserve(Pool& pool, int size);
  bool evict_for(const Pool& pool);
};

}  // namespace pgdba::pool
