// Moves idle servers to the worker on which clients wait, so that all workers share one pool.
//
// Invariant: a worker publishes a change of its queue or its idle servers before it reads those of the others
// (share.h), so no client waits while another worker has an idle server.
#pragma once

#include "pool/pools/registry.h"
#include "pool/servers/connection_slots.h"
#include "pool/servers/server_picker.h"

namespace pgdba::pool {

class WorkerSharing : Component<ConnectionSlots, Registry, ServerPicker> {
 public:
  using Component::Component;
  // After a server has become idle. True: one has been given to another worker or closed for another pool, whose client
  // has priority.
  bool hand_over(Pool& pool);
  // True: another worker has been asked, and will answer.
  bool ask_others(Pool& pool);
  // Takes an idle server out of the pool, for adopt() on another worker.
  std::optional<Transfer> give_away(std::string_view database, std::string_view user);
  Server& adopt(Transfer transfer, Pool& pool);  // it is in no list yet

 private:
  Transfer take_out(Server& server);
};

}  // namespace pgdba::pool
