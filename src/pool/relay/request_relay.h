// Forwards a client's requests to its server.
//
// Invariant: each request that expects a response is recorded in Server::requests in the order in which it is sent, and
// no byte is lost or sent twice.
#pragma once

#include "pool/component.h"
#include "pool/relay/message_cursor.h"

namespace pgdba::pool {

class RequestRelay : Component<BackendSignals, Batch, Closer, CommitGuard, InternalRequests, QueryBlock, RelayOutput,
                               Routing, SequenceValues, SessionReset, SessionTracker, StartupResets, StatementRelay> {
 public:
  using Component::Component;
  // True: the client waits for the outstanding responses, which determine the server's prepared statements.
  bool waits_for_names(Client& client);
  // The requests before the current one are still sent, and receive the responses that the pooler generates.
  void flush_and_close(Client& client, const MessageCursor& cursor, const CloseReason& reason);
  // Returns how much of `in` has been consumed. The rest begins with a message that is incomplete or has to wait.
  size_t forward(Client& client, std::string_view in);

 private:
  bool begin_requests(Client& client, const MessageCursor& cursor, bool starts_here);
  Step take_query(Client& client, MessageCursor& cursor);
  Step take_traced_query(Client& client, MessageCursor& cursor, Step step);
  Step take_execute(Client& client, MessageCursor& cursor);
  Step take_sync(Client& client, MessageCursor& cursor);
  Step take_request(Client& client, MessageCursor& cursor);
  bool suspect_query(Client& client, std::string_view text, Traces traces);
  void pass_named(Client& client, MessageCursor& cursor);
  Step rewrite_named(Client& client, MessageCursor& cursor);
};

}  // namespace pgdba::pool
