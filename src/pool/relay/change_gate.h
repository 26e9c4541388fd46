// Keeps a logical consumer behind the synchronous standbys (docs/design/logical-consumers.md). PostgreSQL decodes a
// commit as soon as it is on its own disk, where a failover can still discard it.
//
// Invariants: while Backend::reads_changes is set, a message that can carry changes or a WAL position is relayed only
// after StandbyWatch has cleared it. Until then it stays unread in Server::held. A stream that waits receives
// keepalives, which repeat the position of the last one that was cleared. No stream outlasts the start of a switchover.
#pragma once

#include "pool/servers/standby_watch.h"

namespace pgdba::pool {

class ChangeGate : Component<StandbyWatch> {
 public:
  using Component::Component;
  // `in` is all unread input of the server. Returns the part that may be relayed.
  std::string_view cleared_part(Server& server, std::string_view in);
  // After that part has been relayed.
  static void limit_input(Server& server);

  [[nodiscard]] bool idle() const { return use<StandbyWatch>().consumers().empty(); }
  void progress();  // after each round of events

 private:
  void send_keepalive(Server& server);
};

}  // namespace pgdba::pool
