#include "ha/settings.h"

#include <algorithm>

namespace pgdba::ha {

namespace {

// For a renewal and a write on a busy host, including a new connection to etcd.
constexpr Duration kConfirmationTime = 500ms;

}  // namespace

Budgets budgets_for(Duration ttl) {
  Budgets b;
  b.ttl = ttl;
  b.renew_every = ttl / 6;
  b.margin = std::clamp<Duration>(ttl / 15, 100ms, 1s);
  b.stop_budget = std::clamp<Duration>(ttl / 12, 150ms, 2s);
  const Duration left_after_stall = ttl * 2 / 5 - b.margin - b.stop_budget;
  b.confirm_every = std::clamp<Duration>(left_after_stall - kConfirmationTime, ttl / 12, b.renew_every);
  b.observe_every = std::clamp<Duration>(ttl / 6, 250ms, 1s);
  b.publish_every = std::clamp<Duration>(ttl / 3, 1s, 10s);
  b.reconnect_grace = std::clamp<Duration>(ttl / 2, 1s, 5s);
  b.suspect_gap = 200ms;
  b.rank_step = 150ms;
  b.freeze_proof = 400ms;
  b.switchover_grace = 2s;
  b.fast_stop = 3s;
  b.hung_after = ttl * 9 / 10;
  return b;
}

}  // namespace pgdba::ha
