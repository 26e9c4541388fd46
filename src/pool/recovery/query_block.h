// Runs an autocommit Query in a transaction block of the pooler, so that its results arrive before it commits.
//
// Invariant: the client receives what the Query alone would have produced. Its last CommandComplete follows the commit,
// and an error during the commit replaces it. ParameterStatus reports only the changes that outlast the transaction.
#pragma once

#include "pool/component.h"
#include "pool/relay/message_cursor.h"

namespace pgdba::pool {

inline constexpr std::string_view kSetIdleTimeout = "SET LOCAL idle_in_transaction_session_timeout=";

class QueryBlock : Component<Batch, CommitGuard, RelayOutput, ResponseRelay> {
 public:
  using Component::Component;
  // Before the Query is sent.
  void open(Client& client, MessageCursor& cursor, Effect effect);
  // Step::passed: the response is relayed as usual. Step::taken: the client does not receive it now.
  Step response(Server& server, MessageCursor& cursor);
  void send_deferred(Server& server);

 private:
  Step ready(Server& server, MessageCursor& cursor);
  void send_tag(Server& server, MessageCursor& cursor);
};

}  // namespace pgdba::pool
