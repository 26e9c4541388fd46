// Delivers cancel requests to the intended statement, or to none.
//
// Invariants: a server is not assigned to another client before the connection that carries its cancel request has
// closed, and there is one such connection per server at a time. The requester receives no response, but its connection
// stays open until then, because libpq waits for it to close.
#pragma once

#include <unordered_map>

#include "pool/component.h"

namespace pgdba::pool {

class CancelRequests : Component<Assignment, Closer, Dispatcher, RecoveryDriver, WorkerSharing> {
 public:
  using Component::Component;
  void add_key(Client& client);
  void remove_key(const Client& client);
  // For a connection whose first packet is a CancelRequest.
  void cancel_requested(Client& requester, wire::CancelKey key);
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
  uint64_t new_cancel_key(Client& client);
  void wait_for_cancel(Client& requester);
  void cancel_server(Server& server, Client* requester);
  void send_to_backend(Server& server);
  void cancel_waiting(Client& client);

  std::unordered_map<uint64_t, Client*> keys_;
  ClientQueue cancelers_;  // requesters whose request is in progress
};

}  // namespace pgdba::pool
