// Chooses the idle server that a client gets.
//
// Invariants: a reader gets only a server of its own member (replica_reads.h). A server on which a client may have
// drawn from a sequence is reserved for that client's lastval() or currval(): briefly, and at the expense of waiting
// clients only if such a call has followed the same statement before. A reservation never keeps a pool from growing.
#pragma once

#include "pool/component.h"

namespace pgdba::pool {

class ServerPicker : Component<Assignment, Closer, ConnectFailures, Connector> {
 public:
  using Component::Component;
  // Before the client asks for a server; `input` begins with its next message. True: it need not queue.
  bool prepare(Client& client, std::string_view input);
  // Null: none of the idle servers is for this client.
  Server* pick(Pool& pool, const Client& client) const;
  // One that another worker can have.
  Server* spare(Pool& pool) const;
  // Clients wait although servers are idle, and no new one is on its way.
  void use_idle(Pool& pool);

  void reserve(Server& server, Client& client) const;  // at the end of a transaction that may have drawn
  void assigned(Server& server, const Client& client) const;
  void client_closed(const Client& client);
  [[nodiscard]] static bool has_server_of(const Pool& pool, const Client& client);

 private:
  [[nodiscard]] bool fits(const Server& server, const Client& client) const;
  [[nodiscard]] bool is_reserved(const Server& server) const;
  [[nodiscard]] bool can_grow(const Pool& pool) const;
  static Server* last_server(const Client& client);
};

}  // namespace pgdba::pool
