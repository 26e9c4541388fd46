// One pool over several workers: idle servers go where clients wait.
#include <limits>

#include "pool/core.h"
#include "pool/login/server_login.h"

namespace pgdba::pool {

namespace {

// A client of another worker goes before ours when it has waited more than twice as long, and this much more: the queue is
// first come, first served over all workers but for that, or servers would wander with every transaction.
constexpr Moment kMuchLonger = 10'000;
constexpr Moment kOldestStep = 1000;  // how exactly the others know

}  // namespace

void Core::publish_change(Pool& pool) {
  PoolShare::Side& side = pool.share->sides[worker_];
  if (const bool idle = !pool.idle.empty() && may_lend(pool); idle != pool.shown.idle) {
    side.idle.store(idle ? 1 : 0);
    pool.shown.idle = idle;
  }
  const Client* first = !pool.waiting.empty() ? &pool.waiting.front() : !pool.newcomers.empty() ? &pool.newcomers.front() : nullptr;
  const Moment oldest = first == nullptr ? 0 : first->request_at;
  if (oldest == 0 ? pool.shown.oldest != 0 : (pool.shown.oldest == 0 || oldest - pool.shown.oldest > kOldestStep)) {
    side.oldest.store(oldest);
    pool.shown.oldest = oldest;
  }
  if (const bool waits = first != nullptr; waits != pool.shown.waiting) {
    side.waiting.store(waits ? 1 : 0);
    pool.share->sides_waiting.fetch_add(waits ? 1 : -1);
    pool.shown.waiting = waits;
  }
}

// The server at the head of the idle ones goes to another worker, if somebody there should have it rather than we.
bool Core::hand_over(Pool& pool) {
  if (pool.share == nullptr || pool.idle.empty()) return false;
  if (pool.share->sides_waiting.load() == (pool.shown.waiting ? 1 : 0)) return false;  // nobody there
  const Moment before = pool.waiting.empty() ? std::numeric_limits<Moment>::max() : pool.waiting.front().request_at - (now_ - pool.waiting.front().request_at) - kMuchLonger;
  const size_t other = pool.share->longest_waiting_beside(worker_, before);
  if (other == worker_ || !may_lend(pool)) return false;
  Server* spare = picker_.spare(pool);
  if (spare == nullptr) return false;
  host_.give_to_worker(other, take_out(*spare));
  publish(pool);
  return true;
}

// True: another worker has been asked, and will answer.
bool Core::ask_others(Pool& pool) {
  if (pool.share == nullptr) return false;
  if (pool.asked) return true;
  const size_t other = pool.share->idle_beside(worker_);
  if (other == worker_) return false;
  pool.asked = true;
  host_.ask_worker(pool, other);
  return true;
}

std::optional<Transfer> Core::give_away(std::string_view database, std::string_view user) {
  Pool* pool = find_pool(database, user);
  // Our own clients come first, and a paused pool keeps what it has.
  if (pool == nullptr || pool->idle.empty() || !pool->waiting.empty() || !may_lend(*pool)) return std::nullopt;
  Server* spare = picker_.spare(*pool);
  if (spare == nullptr) return std::nullopt;
  Transfer transfer = take_out(*spare);
  publish(*pool);
  return transfer;
}

Transfer Core::take_out(Server& server) {
  Pool& pool = *server.pool;
  server.list.unlink();
  --pool.servers;
  Transfer transfer{&server, pool.database->name, pool.user, pool.welcome.reported, *server.parameters, *pool.welcome.defaults};
  server.parameters = nullptr;
  server.catalog = nullptr;
  server.pool = nullptr;
  return transfer;
}

void Core::adopt(Transfer transfer, Pool& pool) {
  Server& server = *transfer.server;
  pool.asked = false;
  server.pool = &pool;
  server.parameters = parameters_.intern(std::move(transfer.parameters));
  ++pool.servers;
  server.left.reserved_until = 0;
  catalog_reader_.adopted(server);
  if (server.left.temp_buffers) pool.has_used_temp_tables = true;
  if (!pool.welcome.known) {
    pool.welcome.reported = std::move(transfer.welcome);
    pool.welcome.defaults = parameters_.intern(std::move(transfer.defaults));
    pool.welcome.known = true;
  }
  if (server.term < route(pool.database->route).term) {
    close_server(server, "the primary has moved");
    return;
  }
  // An order that came while it was on its way.
  const bool outdated = server.start && pool.defaults.supersede(server.start->fingerprint, server.connected_at);
  if (outdated || pool.paused || paused_ || server.connected_at <= pool.times.reconnected_at) {
    close_server(server, "database configuration changed");
    return;
  }
  if (server.close_when_free || server.outdated) {
    close_server(server, server.close_reason);
    return;
  }
  now_free(server);
  if (!pool.waiting.empty()) open_servers(pool);
}

// The other worker that was asked has none any more.
void Core::refused(Pool& pool) {
  pool.asked = false;
  open_servers(pool, false);
  login_checks_.serve_newcomers(pool);
}

}  // namespace pgdba::pool
