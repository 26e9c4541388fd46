// Enforces timeouts, server lifetimes and min_pool_size, about three times per second.
//
// Invariant: the time for which a major upgrade holds clients does not count against their timeouts.
#pragma once

#include "pool/component.h"

namespace pgdba::pool {

class Maintenance
    : Component<Assignment, CancelRequests, CatalogReader, Closer, CommitGuard, ConnectFailures, Connector, LoginChecks,
                Orphans, PrimaryRefusal, Registry, StatementRelay, WorkerSharing> {
 public:
  using Component::Component;
  void tick();

 private:
  [[nodiscard]] bool timed_out(const Pool* pool, TimePoint since, Micros limit) const;
  void tick_pool(Pool& pool);
  void tick_queues(Pool& pool);
  void tick_servers(Pool& pool);
  void tick_assigned(Pool& pool);
  void tick_clients();

  TimePoint swept_at_ = 0;
  TimePoint timeouts_from_ = 0;  // the last tick during a major upgrade
};

}  // namespace pgdba::pool
