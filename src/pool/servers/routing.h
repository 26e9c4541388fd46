// Applies changes of the cluster to the pools: a new leader, a switchover, or a member that no longer qualifies.
//
// Invariants: the term of a route never decreases, and servers of an older term are closed at once, even if they are
// assigned. While a route is held, a session starts no new transaction on its server.
#pragma once

#include <functional>

#include "pool/login/admission.h"
#include "pool/pools/registry.h"
#include "pool/servers/preconnect.h"
#include "pool/servers/recovery_driver.h"
#include "pool/servers/replica_reads.h"
#include "pool/servers/server_verifier.h"

namespace pgdba::pool {

// True: Admin takes this server from its pinned client at the end of the round.
bool is_due_for_recall(const Server& server);

class Routing : Component<Admission, Preconnector, RecoveryDriver, Registry, ReplicaReads, ServerVerifier> {
 public:
  using Component::Component;
  void set_route(Route which, RouteState state);
  // True: the client has a server, but its next transaction waits while the primary moves. The switchover would
  // otherwise wait for that transaction, and abort it at its timeout.
  bool session_waits(Client& client, std::string_view in);
  [[nodiscard]] RouteLoad load(Route which, std::vector<const Client*>* in_flight) const;
  // Closes the route's servers for which `keep` is false, each as soon as it is free.
  void retire(Route which, const std::function<bool(const Server&)>& keep, std::string_view why);

 private:
  void resume_sessions(Pool& pool);
};

}  // namespace pgdba::pool
