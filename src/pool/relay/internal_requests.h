// Inserts the pooler's own messages among a client's requests.
//
// Invariant: an internal portal leaves the client's pipeline and its unnamed statement intact, and the client sees no
// response to it except an error.
#pragma once

#include "pool/component.h"

namespace pgdba::pool {

class InternalRequests : Component<Batch, RelayOutput> {
 public:
  using Component::Component;
  void append_query(std::string_view sql);
  void append_hidden_query(Server& server, std::string_view sql);  // the client sees no response except an error
  void append_parse(std::string_view sql);
  void append_flush();
  void append_sync(Server& server);  // the client receives its ReadyForQuery
  void send(Server& server, std::string_view messages);
  static void open_portal(Server& server, std::string& messages, std::string_view sql);
  static void execute_portal(Server& server, std::string& messages, size_t rows);
  static void close_portal(Server& server, std::string& messages);
};

}  // namespace pgdba::pool
