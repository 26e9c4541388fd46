// Delivers cancel requests to the intended statement, or to none.
//
// Invariants: a server is not assigned to another client before the connection that carries its cancel request has
// closed, and there is one such connection per server at a time. The requester receives no response, but its connection
// stays open until then, because libpq waits for it to close.
#pragma once

#include "pool/pools/registry.h"
#include "pool/servers/assignment.h"
#include "pool/servers/recovery_driver.h"

namespace pgdba::pool {

class CancelRequests : Component<Assignment, RecoveryDriver, Registry> {
 public:
  using Component::Component;
  // For a connection whose first packet is a CancelRequest.
  void cancel_requested(Client& requester);
  // `ask_others`: the key may belong to a client of another worker.
  void cancel(const wire::CancelKey& key, bool ask_others, Client* requester);
  // Sends the requests that waited until the server reached the client's own statements.
  void send_late_cancels(Server& server);
  void cancel_sent(Server& server, bool delivered);
  // Closes the requesters for a server on which nothing is left to cancel.
  void end_cancels(uint64_t server_id);
  void peer_cancelled(uint64_t requester_id, bool delivered);
  void tick();

 private:
  void wait_for_cancel(Client& requester);
  void cancel_server(Server& server, Client* requester);
  void send_to_backend(Server& server);
  void cancel_waiting(Client& client);

  ClientQueue cancelers_;  // requesters whose request is in progress
};

}  // namespace pgdba::pool
