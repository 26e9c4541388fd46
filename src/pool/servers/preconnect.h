// Connects to the candidate of a switchover before it becomes the primary.
//
// A login costs more than a commit, and a primary stops only after all of its backends have exited. So while a
// switchover is announced, a pool replaces idle servers of the old primary with connections to the candidate.
//
// Invariants: such a server is assigned only if its member has become the leader and it has answered the verify query
// since; otherwise it is closed. It counts against all limits, and its failure is reported to no client. Of the servers
// that wait for a promotion, at least one polls; the others do not, because their queries would slow it down.
#pragma once

#include "pool/component.h"

namespace pgdba::pool {

class Preconnector : Component<Closer, Connector, InternalQueries, ServerVerifier, ConnectionSlots> {
 public:
  using Component::Component;
  enum class Poll : uint8_t { one, all };
  // Also when there is no candidate any more.
  void candidate_changed(Pool& pool);
  // Only idle servers are replaced, so a pool that is fully used keeps its servers.
  void replace_idle_servers(Pool& pool);
  // For a new term. Servers of other members keep the old term, and are closed with it.
  void keep_for_new_leader(Pool& pool);
  // The server has reported that the promotion is still in progress.
  void wait_for_promotion(Server& server);
  // Sends the verify query on all waiting servers, or on one unless another is already polling.
  void poll_promotion(Pool& pool, Poll which);
};

}  // namespace pgdba::pool
