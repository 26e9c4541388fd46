#include "pool/servers/connector.h"

#include <algorithm>

#include "pool/pools/login_failures.h"
#include "pool/servers/replica_reads.h"

namespace pgdba::pool {

constexpr Micros kBetweenAttemptsToGrow = 100ms;

void Connector::make_way(std::string_view server_database) {
  constexpr TimePoint kExclusiveAccessWait = 6'000'000;
  for (size_t i = 0; i < use<Registry>().pools().size(); ++i) {
    Pool& pool = *use<Registry>().pools()[i];
    if (pool.database->server_name != server_database) continue;
    pool.times.makes_way_until = now() + kExclusiveAccessWait;
    while (!pool.idle.empty()) pool.idle.front().close("a command needs exclusive access to the database");
    pool.failure.reset();
    if (pool.busy.empty() && pool.assigned.empty() && pool.arriving.empty()) pool.welcome.known = false;
    for (ServerList* list : {&pool.busy, &pool.assigned}) {
      for (Server& server : *list) server.close_later("a command needs exclusive access to the database");
    }
  }
}

int Connector::give_way(const Crowding& crowding) {
  std::vector<Server*> idle;
  for (const auto& pool : use<Registry>().pools()) {
    if (pool->database->name == crowding.database && pool->user == crowding.user) continue;
    if (!crowding.only_user.empty() && pool->user != crowding.only_user) continue;
    if (!crowding.only_database.empty() && pool->database->server_name != crowding.only_database) continue;
    for (Server& server : pool->idle) {
      if (server.address == crowding.address) idle.push_back(&server);
    }
  }
  std::ranges::stable_sort(idle, {}, &Server::since);
  idle.resize(std::min(idle.size(), static_cast<size_t>(crowding.servers)));
  for (Server* server : idle) {
    server->pool->times.makes_way_until = now() + PoolAccess::kRemembered;  // min_pool_size must not take the slot back
    server->close("evicted for max_connections");
  }
  return static_cast<int>(idle.size());
}

void Connector::open_servers(Pool& pool, bool may_ask) {
  launch_for_queue(pool, may_ask);
  if (pool.slot_request && !ConnectionSlots::waits(pool))
    use<ConnectionSlots>().withdraw(pool);  // it needs no server any more
}

void Connector::launch_for_queue(Pool& pool, bool may_ask) {
  if (!pool.replicas.empty()) launch_for_replication(pool);
  if (!may_assign(pool) || (pool.waiting.empty() && pool.logins.empty())) return;
  if (may_ask && use<WorkerSharing>().ask_others(pool)) return;
  if (ConnectionSlots::waits(pool) || delays_retry(pool)) return;
  // A full pool with a queue is the common case under load, so it is detected without the ledger's lock.
  const int size = pool_size(pool);
  if (size > 0 && (pool.share == nullptr ? pool.servers : pool.share->servers.load()) >= size)
    return open_reserve(pool, size);
  if (std::ranges::any_of(pool.busy, [](const Server& server) { return server.arrival.early; }))
    return;  // further logins would be rejected
  const bool first = pool.servers == pool.connecting;
  int at_once = pool.failure || first ? 1 : settings_.connects_at_once;
  // A busy server becomes idle soon, unless it is connected to the candidate of a switchover, confirms a commit or
  // reads a large catalog.
  int wanted = -static_cast<int>(std::ranges::count_if(pool.busy, [](const Server& server) {
    return !server.arrival.preconnected && !server.confirmation && !server.beyond_limits &&
           !(server.catalog.reads() && server.catalog.attached()->is_large());
  }));
  for (auto client = pool.waiting.begin(); client != pool.waiting.end() && wanted < at_once; ++client) ++wanted;
  if (!pool.logins.empty() && pool.idle.empty()) ++wanted;  // one server checks all logins
  for (const Server& server : pool.arriving) {
    if (server.replication || server.arrival.preconnected || server.beyond_limits)
      ++wanted, ++at_once;  // serves no waiting client
  }
  // Saving a reset is no reason to close a server of another pool.
  const bool has_choice = !pool.waiting.empty() && use<ServerPicker>().could_move(pool, pool.waiting.front());
  while (pool.connecting < std::min(wanted, at_once)) {
    const Ledger::Verdict verdict = launch(pool, size, has_choice ? Evict::no : Evict::others);
    if (verdict == Ledger::Verdict::taken) continue;
    if (has_choice) pool.times.full_until = now() + kBetweenAttemptsToGrow.count();
    if (verdict == Ledger::Verdict::pool_full) open_reserve(pool, size);
    return;
  }
}

// Such a server logs in with its client's startup parameters, is never assigned to another, and closes with it.
void Connector::launch_for_replication(Pool& pool) {
  while (!pool.replicas.empty() && may_assign(pool) && !delays_retry(pool)) {
    if (launch(pool, pool_size(pool), Evict::ours_too, &pool.replicas.front()) != Ledger::Verdict::taken) return;
    pool.replicas.pop_front();
  }
}

// The pool is full. Each client that has waited for reserve_pool_timeout gets a server of the reserve.
void Connector::open_reserve(Pool& pool, int size) {
  const int reserve = reserve_size(pool);
  const int64_t timeout = settings_.reserve_pool_timeout.count();
  if (reserve <= 0 || timeout <= 0) return;
  int entitled = 0;
  for (const Client& client : pool.waiting) {
    if (now() - client.request_at < timeout || ++entitled == settings_.connects_at_once) break;
  }
  while (pool.connecting < entitled && launch(pool, size + reserve, Evict::others) == Ledger::Verdict::taken) {
    host_.log(LogLevel::warning, &pool.waiting.front(), "taking connection from reserve_pool");
  }
}

Ledger::Verdict Connector::launch(Pool& pool, int limit, Evict evict, Client* dedicated) {
  const Ledger::Verdict verdict = ledger_.take_server(pool, limit);
  if (verdict == Ledger::Verdict::others_full && evict != Evict::no && evict_for(pool))
    pool.wake();  // before the other pool
  else if (verdict != Ledger::Verdict::taken && evict == Evict::ours_too && !pool.idle.empty())
    pool.idle.back().close("evicted for pool_size");
  if (verdict != Ledger::Verdict::taken) return verdict;
  const std::string member =
      dedicated == nullptr && is_for_readers(pool) ? ReplicaReads::member_for_new_server(pool) : "";
  std::optional<std::unique_ptr<Slot>> slot = std::unique_ptr<Slot>();  // max_wal_senders limits replication instead
  if (dedicated == nullptr)
    slot = use<ConnectionSlots>().take(
        pool, member, evict == Evict::no ? ConnectionSlots::Need::spare : ConnectionSlots::Need::client);
  if (!slot) {
    ledger_.give_server(pool);
    return Ledger::Verdict::others_full;
  }
  Server& server = add_server(pool);
  server.slot = std::move(*slot);
  server.member = member;
  if (dedicated != nullptr) {
    server.replication = true;
    server.attach(*dedicated);
  }
  host_.connect(server);
  return verdict;
}

Server& Connector::add_server(Pool& pool) {
  auto* server = new Server;  // Registry deletes it
  server->id = ledger_.new_id();
  server->join(&pool);
  server->connected_at = server->arrival.since = now();
  server->losses = losses_of(pool);
  server->parameters = parameters_.empty();
  ++pool.servers;
  ++pool.connecting;
  server->move_to(ServerState::connecting);
  return *server;
}

void Connector::server_closed(Server& server) {
  if (!server.beyond_limits) ledger_.give_server(*server.pool);
  use<ConnectionSlots>().closed(server);
}

// Closes the server that has been idle longest in another pool of the same database or user.
bool Connector::evict_for(const Pool& pool) {
  Server* oldest = nullptr;
  for (const auto& other : use<Registry>().pools()) {
    if (other.get() == &pool || other->idle.empty()) continue;
    if (other->database != pool.database && other->user != pool.user) continue;
    Server& candidate = other->idle.back();
    if (oldest == nullptr || candidate.since < oldest->since) oldest = &candidate;
  }
  if (oldest == nullptr) return false;
  oldest->close(oldest->pool->database == pool.database ? "evicted for max_db_connections"
                                                        : "evicted for max_user_connections");
  return true;
}

}  // namespace pgdba::pool
