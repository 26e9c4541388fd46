// Forwards a client's requests to its server.
//
// Invariant: each request that expects a response is recorded in Server::requests in the order in which it is sent, and
// no byte is lost or sent twice.
#pragma once

#include "pool/relay/backend_signals.h"
#include "pool/servers/connector.h"
#include "pool/servers/read_gate.h"
#include "pool/servers/replica_reads.h"
#include "pool/servers/routing.h"

namespace pgdba::pool {

class RequestRelay : Component<BackendSignals, Connector, ReadGate, ReplicaReads, Routing> {
 public:
  using Component::Component;
  // Returns how much of `in` has been consumed. The rest begins with a message that is incomplete or has to wait.
  size_t forward(Client& client, std::string_view in);

 private:
  bool begin_requests(Client& client, const MessageCursor& cursor, bool starts_here);
  Step take_query(Client& client, MessageCursor& cursor);
  Step take_traced_query(Client& client, MessageCursor& cursor, Step step);
  Step take_execute(Client& client, MessageCursor& cursor);
  Step take_sync(Client& client, MessageCursor& cursor);
  Step take_parse(Server& server, const MessageCursor& cursor);
  Step take_bind(Client& client, std::string_view message, size_t whole);
  Step take_traced_bind(Client& client, std::string_view message, size_t whole, const Binding& binding,
                        const wire::BindMessage& parsed);
  Step take_request(Client& client, MessageCursor& cursor);
  bool suspect_query(Client& client, std::string_view text, Traces traces);
  void announce(Server& server);
  void pass_named(Client& client, MessageCursor& cursor);
  Step rewrite_named(Client& client, MessageCursor& cursor);
};

}  // namespace pgdba::pool
