// Takes a server from its login to the pool: the verify query, the login checks, then connect_query.
//
// Invariant: a server of a cluster is not assigned before it has confirmed the role that its route requires.
#pragma once

#include "pool/component.h"

namespace pgdba::pool {

class ServerVerifier
    : Component<Admission, Assignment, ConnectFailures, Connector, InternalQueries, LoginChecks, Preconnector,
                Replication, ServerKind, SessionTracker, UnixSocketSwitch, ConnectionSlots> {
 public:
  using Component::Component;
  void logged_in(Server& server);
  void verify(Server& server);
  // A login costs a new primary more than its first commit, so a server that has logged in waits for the promotion.
  void verify_answered(Server& server);
  // The server has the required role.
  void accepted(Server& server);
  void probe_done(Server& server);
  // The settings of connect_query become the initial settings of each client.
  void connect_query_done(Server& server);
  void add_to_pool(Server& server);
};

}  // namespace pgdba::pool
