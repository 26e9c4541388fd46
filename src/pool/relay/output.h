// Sends the batch that a relay has collected.
//
// Invariants: a connection is read only while its peer has no backlog. Responses that the pooler generates are never
// sent in the middle of a server's message.
#pragma once

#include "pool/component.h"
#include "pool/relay/batch.h"

namespace pgdba::pool {

inline bool is_own_notification(const Server& server, std::string_view message) {
  return message.size() >= wire::kHeadSize + 4 && wire::load_u32(message.data() + wire::kHeadSize) == server.key.pid;
}

class RelayOutput : Component<Batch, CommitGuard> {
 public:
  using Component::Component;
  void flush_to_server(Server& server);
  // Sends the generated responses that are due without further input from the server.
  void emit_fakes(Client& client);
  // A listener recognizes its own notifications by the process ID of its login.
  void send_notification(Server& server, std::string_view message);
  void send_batch(Client& client);

 private:
  void flush_to_client(Client& client);
  void send_responses(Client& client, Batch& responses);

  Batch answers_;  // responses that the pooler generates
};

}  // namespace pgdba::pool
