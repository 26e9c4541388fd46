#include "pool/servers/connection_slots.h"

#include <utility>

namespace pgdba::pool {

namespace {

constexpr Micros kTurn = 250ms;      // a new connection costs as much as many transactions
constexpr Micros kOutOfUse = 100ms;  // a server that has been idle for so long goes to any pool
constexpr Micros kSlowLogin = 1s;    // such a login no longer delays those of other pools

int servers_of_all_workers(const Pool& pool) {
  return pool.share == nullptr ? pool.servers : pool.share->servers.load();
}

bool has_waiting_clients(const Pool& pool) {
  return !pool.waiting.empty() || !pool.logins.empty();
}

bool is_claimed(const Pool& pool, const ServerLimit& limit) {
  const int claim = limit.claim();
  return claim == ServerLimit::kExcess ||
         (claim != ServerLimit::kNone && limit.first() != &pool && servers_of_all_workers(pool) >= claim);
}

}  // namespace

std::optional<std::unique_ptr<Slot>> ConnectionSlots::take(Pool& pool, const std::string& member, Need need) {
  const std::string address = checks_logins(pool) ? directory_.next_address(pool, member) : std::string();
  if (address.empty()) {
    withdraw(pool);
    return std::unique_ptr<Slot>();
  }
  Known& known = limits_[address];
  if (!known.limit) known.limit = ledger_.limit_of(address);
  known.in_cluster = known.in_cluster || pool.database->route != Route::fixed;
  if (need == Need::spare) {
    std::unique_ptr<Slot> slot = known.limit->take_spare();
    return slot ? std::optional(std::move(slot)) : std::nullopt;
  }
  if (pool.slot_request && pool.slot_request->limit != known.limit) withdraw(pool);
  if (!pool.slot_request) {
    pool.slot_request = std::make_unique<SlotRequest>(known.limit, &pool, context_.worker);
    pool.slot_request->assignments = pool.stats.assignments;
  }
  SlotRequest& request = *pool.slot_request;
  const bool urgent = !pool.waiting.empty() && (pool.waiting.front().own || goes_first(pool.waiting.front()));
  const int others =
      pool.share == nullptr ? pool.servers : pool.share->servers.load() - 1;  // the ledger has counted it
  const SlotRequest::Place before = request.place;
  request.current = true;
  std::unique_ptr<Slot> slot = known.limit->take(request,
                                                 urgent            ? SlotRequest::kUrgent
                                                 : request.stalled ? 0
                                                                   : others,
                                                 now());
  if (slot || request.place != before) notify(known.limit);
  if (!slot) return std::nullopt;
  pool.slot_request.reset();
  return slot;
}

void ConnectionSlots::withdraw(Pool& pool) {
  if (!pool.slot_request) return;
  const std::shared_ptr<ServerLimit> limit = pool.slot_request->limit;
  pool.slot_request.reset();
  notify(limit);
}

void ConnectionSlots::arrived(Server& server) {
  if (!server.slot || !server.slot->arriving) return;
  server.slot->limit->arrived(*server.slot);
  notify(server.slot->limit);
}

bool ConnectionSlots::measured(Server& server) {
  if (!server.slot) return true;
  const bool stays = server.slot->limit->measured(*server.slot, server.arrival.capacity, now());
  notify(server.slot->limit);
  if (!stays) server.close("it has only counted the connections of its server");
  return stays;
}

void ConnectionSlots::closed(Server& server) {
  reconsider(*server.pool);
  if (!server.slot) return;
  const std::shared_ptr<ServerLimit> limit = server.slot->limit;
  server.slot.reset();
  notify(limit);
}

void ConnectionSlots::notify(const std::shared_ptr<ServerLimit>& limit) {
  if (!limit->needs_attention()) return;
  for (size_t worker = 0; worker < ledger_.workers(); ++worker) {
    if (!limit->notified[worker].exchange(true))
      host_.post_to_worker(worker, [limit](WorkerTargets there) { there.slots.serve(*limit); });
  }
}

void ConnectionSlots::serve(ServerLimit& limit) {
  limit.notified[context_.worker] = false;
  // Each step notifies again.
  if (Pool* pool = limit.next_on(context_.worker)) {
    reconsider(*pool);
    pool->wake();
  } else if (Server* server = longest_idle(limit)) {
    evict(*server);
  }
}

// Null: none has to close.
Server* ConnectionSlots::longest_idle(const ServerLimit& limit) const {
  if (limit.claim() == ServerLimit::kNone) return nullptr;
  Server* found = nullptr;
  for (const auto& pool : use<Registry>().pools()) {
    for (Server& server : pool->idle) {
      if (!server.slot || server.slot->limit.get() != &limit) continue;
      if (found != nullptr && server.since > found->since) continue;
      if (is_claimed(*pool, limit) || (over(server.since, now(), kOutOfUse) && limit.first() != pool.get()))
        found = &server;
    }
  }
  return found;
}

bool ConnectionSlots::yields_to_claim(Server& server) {
  const Pool& pool = *server.pool;
  const ServerLimit& limit = *server.slot->limit;
  if (!is_claimed(pool, limit)) return false;
  if (!has_waiting_clients(pool) && (pool.share == nullptr || pool.share->sides_waiting.load() == 0)) {
    notify(server.slot->limit);  // another server may have been idle for longer
    return false;
  }
  if (!server.has_served) return false;
  if (limit.claim() != ServerLimit::kExcess && !over(server.connected_at, now(), kTurn)) return false;
  evict(server);
  return true;
}

void ConnectionSlots::evict(Server& server) {
  if (const std::optional<int> most = server.slot->limit->report_shortage(now())) {
    host_.log(LogLevel::warning, nullptr,
              "max_connections of " + server.address + " leaves this pooler " + std::to_string(*most) +
                  " connections, so its pools take turns");
  }
  server.close("evicted for max_connections");
}

void ConnectionSlots::tick_pool(Pool& pool) {
  for (Server& server : pool.arriving) {
    if (over(server.connected_at, now(), kSlowLogin)) arrived(server);
  }
  if (!pool.slot_request) return;
  SlotRequest& request = *pool.slot_request;
  request.stalled = std::exchange(request.assignments, pool.stats.assignments) == pool.stats.assignments;
  reconsider(pool);
  pool.wake();
}

void ConnectionSlots::tick() {
  for (size_t i = 0; i < use<Registry>().pools().size(); ++i) tick_pool(*use<Registry>().pools()[i]);
  for (const auto& [address, known] : limits_) {
    if (known.in_cluster) known.limit->set_demand(directory_.pooler_demand());
    notify(known.limit);
  }
}

}  // namespace pgdba::pool
