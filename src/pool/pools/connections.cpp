#include "pool/pools/connections.h"

#include <algorithm>
#include <cstdlib>

namespace pgdba::pool {

void Server::join(Pool* to) {
  pool_base = pool = to;
  context = to != nullptr ? to->context : nullptr;
  catalog.join(to != nullptr ? &to->catalog : nullptr);
  session.join(to != nullptr ? &to->session : nullptr);
  statements.join(to != nullptr ? to->statements : nullptr);
}

void Server::retire(std::string_view why) {
  if (client == nullptr && (state != ServerState::busy || arrival.preconnected)) return close(why);
  close_later(why);
}

static int configured_size(const Pool& pool) {
  if (pool.user_settings != nullptr && pool.user_settings->pool_size) return *pool.user_settings->pool_size;
  if (pool.database->pool_size) return *pool.database->pool_size;
  return pool.context->settings.default_pool_size;
}

int min_size(const Pool& pool) {
  const int wanted = pool.database->min_pool_size.value_or(pool.context->settings.min_pool_size);
  const int most = configured_size(pool);
  return most == 0 ? wanted : std::min(wanted, most);
}

int max_pinned(const Pool& pool) {
  constexpr int kLeast = 20;
  const int configured = pool.context->settings.max_pinned_servers;
  return configured != 0 ? configured : std::max(kLeast, 2 * configured_size(pool));
}

int pool_size(const Pool& pool) {
  const int size = configured_size(pool), pinned = pinned_servers(pool);
  return size == 0 || pinned == 0 ? size : size + std::min(pinned, max_pinned(pool));
}

int reserve_size(const Pool& pool) {
  if (pool.user_settings != nullptr && pool.user_settings->reserve_pool_size)
    return *pool.user_settings->reserve_pool_size;
  if (pool.database->reserve_pool_size) return *pool.database->reserve_pool_size;
  return pool.context->settings.reserve_pool_size;
}

Micros wait_timeout_of(const Pool& pool) {
  if (pool.user_settings != nullptr && pool.user_settings->query_wait_timeout)
    return *pool.user_settings->query_wait_timeout;
  return pool.database->query_wait_timeout.value_or(pool.context->settings.query_wait_timeout);
}

void publish_change(Pool& pool) {
  constexpr TimePoint kOldestStep = 1000;  // the precision of the published time
  PoolShare::Side& side = pool.share->sides[pool.context->worker];
  if (const bool idle = !pool.idle.empty() && may_assign(pool); idle != pool.shown.idle) {
    side.idle.store(idle ? 1 : 0);
    pool.shown.idle = idle;
  }
  const Client* first = !pool.waiting.empty()  ? &pool.waiting.front()
                        : !pool.logins.empty() ? &pool.logins.front()
                                               : nullptr;
  const TimePoint oldest = first == nullptr ? 0 : queued_since(*first);
  if (oldest == 0 ? pool.shown.oldest != 0
                  : (pool.shown.oldest == 0 || std::abs(oldest - pool.shown.oldest) > kOldestStep)) {
    side.oldest.store(oldest);
    pool.shown.oldest = oldest;
  }
  if (const bool waits = first != nullptr; waits != pool.shown.waiting) {
    side.waiting.store(waits ? 1 : 0);
    pool.share->sides_waiting.fetch_add(waits ? 1 : -1);
    pool.shown.waiting = waits;
  }
}

}  // namespace pgdba::pool
