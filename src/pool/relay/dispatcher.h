// Passes the bytes of a connection to the component that its state calls for.
//
// Invariant: bytes that have not been consumed stay in Conn::held, and are presented again before any later ones.
#pragma once

#include "pool/login/client_login.h"
#include "pool/relay/cancel.h"
#include "pool/relay/canceled_commits.h"
#include "pool/relay/change_gate.h"
#include "pool/relay/hidden_queries.h"
#include "pool/relay/internal_queries.h"
#include "pool/relay/request_relay.h"
#include "pool/relay/response_relay.h"
#include "pool/servers/assignment.h"
#include "pool/servers/orphans.h"
#include "pool/servers/read_gate.h"
#include "pool/servers/recovery_driver.h"
#include "pool/servers/server_login.h"

namespace pgdba::pool {

class Dispatcher : Component<Assignment, CancelRequests, CanceledCommits, ChangeGate, ClientAuthenticator,
                             HiddenQueries, InternalQueries, Orphans, RecoveryDriver, RequestRelay, ResponseRelay,
                             ServerAuthenticator, Observers, ReadGate> {
 public:
  using Component::Component;
  void client_input(Client& client, std::string_view bytes);
  void resume(Conn& conn);
  void drained(Conn& conn);
  void server_input(Server& server, std::string_view bytes);

 private:
  size_t idle_input(Client& client, std::string_view in);
  size_t relay_responses(Server& server, std::string_view in);
  // Keeps the unconsumed input. If it is in `joined`, that string is moved, so that a long message is not copied again
  // with each piece.
  static void keep_rest(Conn& conn, std::string& joined, std::string_view bytes, size_t done);
};

}  // namespace pgdba::pool
