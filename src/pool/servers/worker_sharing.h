// Moves idle servers to the worker on which clients wait, so that all workers share one pool.
//
// Invariant: a worker publishes a change of its queue or its idle servers before it reads those of the others
// (share.h), so no client waits while another worker has an idle server.
#pragma once

#include "pool/component.h"

namespace pgdba::pool {

class WorkerSharing : Component<Assignment, Closer, Connector, LoginChecks, Registry, ServerPicker, ConnectionSlots> {
 public:
  using Component::Component;
  void publish(Pool& pool) {
    if (pool.share == nullptr) return;
    const bool waits = !pool.waiting.empty() || !pool.logins.empty() || pool.shown.waiting;
    if (waits || pool.shown.idle != (!pool.idle.empty() && may_assign(pool))) publish_change(pool);
  }
  // After a server has become idle. True: one has been given to another worker or closed for another pool, whose client
  // has priority.
  bool hand_over(Pool& pool);
  // True: another worker has been asked, and will answer.
  bool ask_others(Pool& pool);
  // Takes an idle server out of the pool, for adopt() on another worker.
  std::optional<Transfer> give_away(std::string_view database, std::string_view user);
  void adopt(Transfer transfer, Pool& pool);
  // The worker that was asked has no idle server.
  void refused(Pool& pool);

 private:
  void publish_change(Pool& pool);
  Transfer take_out(Server& server);
};

}  // namespace pgdba::pool
