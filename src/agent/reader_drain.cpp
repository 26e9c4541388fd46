#include "agent/reader_drain.h"

#include <algorithm>

namespace pgdba::agent {

Task<void> ReaderDrain::wait(net::Loop& loop, net::PgTarget replica, BootTime deadline) {
  // Poolers close their connections. A session that stays idle belongs to a pinned or direct client.
  constexpr const char* kBusySessions =
      "SELECT pid FROM pg_catalog.pg_stat_activity WHERE backend_type = 'client backend' "
      "AND application_name NOT LIKE 'pgdba%' AND (state <> 'idle' OR state_change > pg_catalog.now() - interval '1s')";
  const BootTime limit = loop.after(std::min<Duration>(5s, (deadline - loop.now()) / 2));
  net::PgConnection connection(loop);
  const auto connected = co_await connection.connect(std::move(replica), limit);
  while (connected && loop.now() < limit) {
    co_await loop.sleep_for(200ms);
    const auto busy = co_await connection.query(kBusySessions, {}, limit);
    if (!busy || busy->empty()) break;
  }
}

}  // namespace pgdba::agent
