// Connects to the candidate of a switchover before it becomes the primary.
//
// A login costs more than a commit, and a primary stops only after all of its backends have exited. So while a
// switchover is announced, a pool replaces idle servers of the old primary with connections to the candidate.
//
// Invariants: such a server is assigned only if its member has become the leader and it has answered the verify query
// since; otherwise it is closed. It counts against all limits, and its failure is reported to no client.
#pragma once

#include "pool/servers/connection_slots.h"
#include "pool/servers/connector.h"

namespace pgdba::pool {

class Preconnector : Component<ConnectionSlots, Connector> {
 public:
  using Component::Component;
  // Also when there is no candidate any more.
  void candidate_changed(Pool& pool);
  // Only idle servers are replaced, so a pool that is fully used keeps its servers.
  void replace_idle_servers(Pool& pool);
  // For a new term. Servers of other members keep the old term, and are closed with it.
  void keep_for_new_leader(Pool& pool);
};

}  // namespace pgdba::pool
