// Chooses the idle server that a client gets.
//
// Invariants: a reader gets only a server of its own member (replica_reads.h). Where a change of client costs a reset,
// a client gets its previous server if that is idle, and the pool grows before it moves a server between active
// clients. A server on which a client may have drawn from a sequence is reserved for that client's lastval() or
// currval(): briefly, and at the expense of waiting clients only if such a call has followed the same statement before.
// A reservation never keeps a pool from growing. The cost does not depend on the number of clients.
#pragma once

#include "pool/pools/component.h"

namespace pgdba::pool {

class ServerPicker : Component<> {
 public:
  using Component::Component;
  // Before the client asks for a server; `input` begins with its next message. `after_queue`: it gets its last
  // server if no waiting client takes that.
  enum class Turn : uint8_t { queue, first, after_queue };
  Turn prepare(Client& client, std::string_view input);
  // Null: none of the idle servers is for this client.
  Server* pick(Pool& pool, const Client& client) const;
  // An idle server would suit the client, but another active client has used it last.
  [[nodiscard]] bool could_move(const Pool& pool, const Client& client) const;
  static Server* last_server(const Client& client);  // null: it is not idle
  // One that another worker can have.
  Server* spare(Pool& pool) const;
  // An idle server that has to make room, because it does not suit the first waiting client.
  Server* replaceable(Pool& pool) const;

  void released(Server& server, const Client& client) const;
  void client_closed(const Client& client);
  [[nodiscard]] static bool has_server_of(const Pool& pool, const Client& client);

 private:
  [[nodiscard]] bool fits(const Server& server, const Client& client) const;
  [[nodiscard]] bool is_reserved(const Server& server) const { return server.reservation.is_reserved(now()); }
  [[nodiscard]] bool is_in_use(const Server& server) const { return server.reservation.is_in_use(now()); }
  [[nodiscard]] bool prefers_last_server(const Client& client) const;
  [[nodiscard]] bool can_grow(const Pool& pool) const;
};

}  // namespace pgdba::pool
