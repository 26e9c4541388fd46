// Takes a server from its login to the pool: the verify query, the login checks, then connect_query.
//
// Invariant: a server of a cluster is not assigned before it has confirmed the role that its route requires. Of the
// servers that wait for a promotion, at least one polls; the others do not, because their queries would slow it down.
#pragma once

#include "pool/login/admission.h"
#include "pool/login/login_checks.h"
#include "pool/servers/assignment.h"
#include "pool/servers/connect_failures.h"
#include "pool/servers/connection_slots.h"
#include "pool/servers/observers.h"
#include "pool/servers/server_kind.h"
#include "pool/servers/unix_socket.h"

namespace pgdba::pool {

class ServerVerifier : Component<Admission, Assignment, ConnectFailures, ConnectionSlots, LoginChecks, Observers,
                                 ServerKind, UnixSocketSwitch> {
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

  enum class Poll : uint8_t { one, all };
  // The server has reported that the promotion is still in progress.
  void wait_for_promotion(Server& server);
  // Sends the verify query on all waiting servers, or on one unless another is already polling.
  void poll_promotion(Pool& pool, Poll which);
};

}  // namespace pgdba::pool
