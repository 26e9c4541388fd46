// Applies changes of the cluster to the pools: a new leader, a switchover, or a member that no longer qualifies.
//
// Invariants: the term of a route never decreases, and servers of an older term are closed at once, even if they are
// assigned. While a route is held, a session starts no new transaction on its server.
#pragma once

#include <functional>

#include "pool/component.h"

namespace pgdba::pool {

class Routing : Component<Admission, Assignment, Closer, Connector, Preconnector, RecoveryDriver, Registry,
                          ReplicaReads, WorkerState> {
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
