// Sends clients to another pooler while this one cannot reach the primary (reachability.h).
//
// Invariants: only role=primary entries that are not paused are affected. A new login is refused with 57P03 before
// AuthenticationOk, after which libpq would not try its next host. A client whose commit may have been sent receives
// 08007, and any other 08006.
#pragma once

#include "pool/login/client_login.h"
#include "pool/pools/registry.h"
#include "pool/servers/recovery_driver.h"

namespace pgdba::pool {

class PrimaryRefusal : Component<ClientAuthenticator, RecoveryDriver, Registry> {
 public:
  using Component::Component;
  // Closes the server connections to the primary, and the clients that have one or wait for one.
  void close_servers();
  void close_clients();  // when the servers have been closed

 private:
  [[nodiscard]] bool applies_to(const Pool& pool) const;
  void close_queues(Pool& pool);
  void close_servers(Pool& pool);
};

}  // namespace pgdba::pool
