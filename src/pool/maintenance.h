// Enforces timeouts, server lifetimes and min_pool_size, about three times per second.
//
// Invariants: the time for which a major upgrade holds clients does not count against their timeouts, and only time
// without a primary counts against failover_hold_timeout.
#pragma once

#include "pool/pools/registry.h"
#include "pool/relay/cancel.h"
#include "pool/servers/connect_failures.h"
#include "pool/servers/connection_slots.h"
#include "pool/servers/connector.h"
#include "pool/servers/orphans.h"
#include "pool/servers/read_positions.h"

namespace pgdba::pool {

class Maintenance : Component<CancelRequests, ConnectFailures, ConnectionSlots, Connector, Observers, Orphans,
                              ReadPositions, Registry> {
 public:
  using Component::Component;
  void tick();
  void fill();  // when the connections that tick() has ended are closed

 private:
  [[nodiscard]] bool timed_out(const Pool* pool, TimePoint since, Micros limit) const;
  // Closes the clients that have waited for longer than `limit` since their request, or since `from` if that is later.
  void close_overdue(ClientQueue& queue, TimePoint from, Micros limit, const CloseReason& reason);
  void tick_pool(Pool& pool);
  void fill(Pool& pool);
  void tick_queues(Pool& pool);
  void tick_servers(Pool& pool);
  void tick_assigned(Pool& pool);
  void tick_clients();

  TimePoint swept_at_ = 0;
  TimePoint oldest_login_ = 0;   // no client that is logging in has connected earlier
  TimePoint timeouts_from_ = 0;  // the last tick during a major upgrade
};

}  // namespace pgdba::pool
