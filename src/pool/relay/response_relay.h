// Forwards a server's responses to its client, and detects the end of a transaction.
//
// Invariant: the client receives the responses to its own requests, in order, and none to those of the pooler. The
// server is released only outside of a transaction and with no response outstanding.
#pragma once

#include "pool/relay/internal_queries.h"
#include "pool/relay/session_reports.h"
#include "pool/servers/assignment.h"
#include "pool/servers/recovery_driver.h"

namespace pgdba::pool {

class ResponseRelay : Component<Assignment, InternalQueries, RecoveryDriver, SessionReports> {
 public:
  using Component::Component;
  // Returns how much of `in` has been consumed.
  size_t forward(Server& server, std::string_view in);

 private:
  enum class Response : uint8_t { shown, hidden, last, incomplete, lost };  // `last`: shown, and none is outstanding

  void emit_due(Server& server, MessageCursor& cursor);
  Response flush_and_close(Server& server, MessageCursor& cursor, std::string_view why);
  Response abandon_block(Server& server, MessageCursor& cursor);
  Response take_ready(Server& server, MessageCursor& cursor);
  Response take_error(Server& server, MessageCursor& cursor);
  Response replace(Server& server, MessageCursor& cursor, std::string_view replacement);
  bool ends_server(Server& server, MessageCursor& cursor);
  Response take_block_response(Server& server, MessageCursor& cursor);
  Response take_response(Server& server, MessageCursor& cursor);
  size_t end_transaction(Server& server, std::string_view rest);
  void on_error(Server& server, std::string_view body, bool expected);
};

}  // namespace pgdba::pool
