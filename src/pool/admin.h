// Carries out console commands (PAUSE, RESUME, KILL, RECONNECT, DISABLE), reloads and shutdown. An empty database name
// stands for all databases, except in set_disabled().
//
// Invariant: a paused database assigns no server. PAUSE and RECONNECT close an assigned server only after its release,
// except for replication connections, with server_fast_close, and between the transactions of a pinned client. After
// PAUSE, RECONNECT or a change of its database entry, a pinned client begins no transaction on its old server: as after
// a switchover, its session is recovered or it is disconnected.
#pragma once

#include "pool/pools/registry.h"
#include "pool/servers/recovery_driver.h"

namespace pgdba::pool {

class Admin : Component<RecoveryDriver, Registry> {
 public:
  using Component::Component;
  void pause(std::string_view database);
  bool resume(std::string_view database);  // false: it was not paused
  void kill(std::string_view database);    // pauses, and closes all clients and servers at once
  void forget_failures();                  // after a reload
  void set_mode(Pool& pool, PoolMode mode);
  void reconnect(std::string_view database);
  bool kill_client(uint64_t id);  // by shown_id(); false: there is none
  void close_clients(const Database& of, const CloseReason& reason);
  void set_disabled(std::string_view database, bool disabled);  // refuses new clients
  [[nodiscard]] RemainingServers remaining(std::string_view database) const;
  // Assigned servers stay until they are released; the next tick closes the idle ones.
  void pause_all(bool paused);
  void close_waiting(const CloseReason& reason);
  void close_all_clients(const CloseReason& reason);
  bool drop_pool(Pool& pool);                         // false: it is still in use
  void retire(Server& server, std::string_view why);  // its database entry or host name leads elsewhere now

  [[nodiscard]] bool idle() const { return recalled_.empty(); }
  void progress();

 private:
  void retire_servers(Pool& pool, std::string_view why);
  void recall(Server& server, std::string_view why);

  // Assigned servers that their clients cannot keep by being pinned.
  ListBy<Server, &Server::recall> recalled_;
};

}  // namespace pgdba::pool
