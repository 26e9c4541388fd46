#include "pool/servers/worker_sharing.h"

#include <limits>

namespace pgdba::pool {

namespace {

// A client of another worker has priority if it has waited more than twice as long, plus this margin. With strict order, servers would move between
// workers with every transaction.
constexpr TimePoint kMuchLonger = 10'000;

// A client of another worker has priority over this one if it was queued before that time.
TimePoint own_priority(const Client& client, TimePoint now) {
  return goes_first(client) ? 0 : std::max<TimePoint>(2, client.request_at - (now - client.request_at) - kMuchLonger);
}

}  // namespace

bool WorkerSharing::hand_over(Pool& pool) {
  if (pool.idle.empty()) return false;
  if (use<ConnectionSlots>().yields(pool.idle.front())) return pool.idle.empty();
  if (pool.share == nullptr) return false;
  if (pool.share->sides_waiting.load() == (pool.shown.waiting ? 1 : 0)) return false;  // no client waits on another worker
  const TimePoint before = pool.waiting.empty() ? std::numeric_limits<TimePoint>::max() : own_priority(pool.waiting.front(), now());
  const size_t other = pool.share->longest_waiting_beside(context_.worker, before);
  if (other == context_.worker || !may_assign(pool)) return false;
  Server* spare = use<ServerPicker>().spare(pool);
  if (spare == nullptr) return false;
  host_.give_to_worker(other, take_out(*spare));
  publish(pool);
  return true;
}

bool WorkerSharing::ask_others(Pool& pool) {
  if (pool.share == nullptr) return false;
  if (pool.asked) return true;
  const size_t other = pool.share->idle_beside(context_.worker);
  if (other == context_.worker) return false;
  pool.asked = true;
  host_.ask_worker(pool, other);
  return true;
}

std::optional<Transfer> WorkerSharing::give_away(std::string_view database, std::string_view user) {
  Pool* pool = use<Registry>().find_pool(database, user);
  // This worker's clients have priority, and a paused pool keeps its servers.
  if (pool == nullptr || pool->idle.empty() || !pool->waiting.empty() || !may_assign(*pool)) return std::nullopt;
  Server* spare = use<ServerPicker>().spare(*pool);
  if (spare == nullptr) return std::nullopt;
  Transfer transfer = take_out(*spare);
  publish(*pool);
  return transfer;
}

Transfer WorkerSharing::take_out(Server& server) {
  Pool& pool = *server.pool;
  server.unlink();
  --pool.servers;
  Transfer transfer{&server, pool.database->name, pool.user, pool.welcome.reported, *server.parameters, *pool.welcome.defaults};
  server.parameters = nullptr;
  server.join(nullptr);
  return transfer;
}

Server& WorkerSharing::adopt(Transfer transfer, Pool& pool) {
  Server& server = *transfer.server;
  pool.asked = false;
  server.join(&pool);
  server.parameters = parameters_.intern(std::move(transfer.parameters));
  ++pool.servers;
  server.reservation.cancel();
  if (server.session.tracker.temp_buffers()) pool.session.has_used_temp_tables = true;
  if (!pool.welcome.known) {
    pool.welcome.reported = std::move(transfer.welcome);
    pool.welcome.defaults = parameters_.intern(std::move(transfer.defaults));
    pool.welcome.known = true;
  }
  // A command may have arrived during the transfer.
  const bool outdated = server.start && pool.defaults.supersede(server.start->fingerprint, server.connected_at);
  if (server.term < route(pool.database->route).term) server.close("the primary has moved");
  else if (outdated || pool.paused || context_.paused || server.connected_at <= pool.times.reconnected_at) server.close("database configuration changed");
  else if (server.close_when_free || server.outdated) server.close(server.close_reason);
  return server;
}

}  // namespace pgdba::pool
