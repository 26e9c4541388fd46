#include "pool/catalog/catalog_reader.h"

#include <algorithm>
#include <utility>

#include "pool/closer.h"
#include "pool/recovery/commit_guard.h"
#include "pool/registry.h"
#include "pool/relay/internal_queries.h"
#include "pool/relay/relay_text.h"
#include "pool/servers/assignment.h"
#include "pool/servers/worker_sharing.h"
#include "pool/session/session_tracker.h"

namespace pgdba::pool {

namespace {

constexpr TimePoint kPollInterval = Catalog::kLifetime / 2, kCallsExpected = 30'000'000;
constexpr TimePoint kSlowestPoll = 100'000;  // a larger catalog cannot be kept current
constexpr int kMostCatalogQueries = 64;
constexpr std::string_view kRedefined = "a function that it has called may have been redefined";

bool is_too_large(const Catalog& catalog) {
  return catalog.schedule.cost > kSlowestPoll;
}

// At least `least` after the last query, and so late that such queries take no more than this part of the time.
TimePoint poll_time(const Catalog& catalog, TimePoint least, TimePoint part) {
  return catalog.known() ? catalog.confirmed_at() + std::max(least, part * catalog.schedule.cost) : 0;
}

bool holds(VersionKey key, const UncheckedCalls::Call& call, const Versions& versions) {
  return call.summary ? call.summary->holds_for(versions)
                      : versions.of(key & ~VersionKey{6}) == 0 && versions.of(read_key(key)) == 0;
}

void schedule_poll(Catalog& catalog, TimePoint time) {
  catalog.schedule.due_at = std::min(catalog.schedule.due_at, time);
}

}  // namespace

// The primary of a cluster remains the same database when it moves.
Catalog& CatalogReader::attach(Server& server) {
  const Database& database = *server.pool->database;
  std::weak_ptr<Catalog>& known =
      catalogs_[{database.route == Route::primary ? "" : server.address, database.server_name}];
  server.catalog = known.lock();
  if (!server.catalog) known = server.catalog = std::make_shared<Catalog>(ledger_.ddl_count(database.server_name));
  server.pool->catalog.last = server.catalog;
  return *server.catalog;
}

bool CatalogReader::is_readable(Server& server) {
  return now() >= server.pool->catalog.unreadable_until && !is_too_large(catalog_of(server));
}

void CatalogReader::expect_calls(Server& server) {
  Catalog& catalog = catalog_of(server);
  server.pool->catalog.polls = true;
  catalog.schedule.needed_until = now() + kCallsExpected;
  if (!is_too_large(catalog)) schedule_poll(catalog, catalog.confirmed_at() + kPollInterval);
}

void CatalogReader::note_unchecked(Server& server, VersionKey key, const SummaryRef* summary) {
  constexpr size_t kMostCalls = 20'000;
  UncheckedCalls& unchecked = server.left.unchecked;
  const auto [entry, added] = unchecked.calls.try_emplace(key);
  UncheckedCalls::Call& call = entry->second;
  call.ended_before.reset();
  call.transaction = unchecked.transaction;
  if (added && unchecked.calls.size() > kMostCalls) distrust(server, "it has too many unconfirmed calls");
  if (summary == nullptr || call.summary == *summary) return;
  if (!added && !holds(key, call, server.catalog->versions())) distrust(server, kRedefined);
  call.summary = *summary;
}

void CatalogReader::adopted(Server& server) {
  server.left.unchecked.generation = 0;
  if (!server.left.unchecked.calls.empty()) expect_calls(server);
}

bool CatalogReader::refreshes(Server& server) {
  const Catalog::Schedule& schedule = catalog_of(server).schedule;
  if (now() < schedule.due_at || schedule.running != 0 || !may_assign(*server.pool)) return false;
  if (now() < server.pool->catalog.unreadable_until && server.left.unchecked.calls.empty()) return false;
  server.reading = std::make_unique<CatalogReading>(server.catalog);
  read_versions(server, InternalQuery::catalog);
  return true;
}

bool CatalogReader::reads_for_login(Server& server, Client& client) {
  const Pool& pool = *server.pool;
  const bool recovers =
      pool.database->transaction_recovery.value_or(settings_.transaction_recovery) != RecoveryMode::off ||
      !server.start->transaction_recovery.empty() ||
      find_setting(client.session.startup->own, "pgdba.transaction_recovery") != nullptr;
  if (std::exchange(client.session.greeting.has_read_catalog, true) || !recovers || client.session_mode ||
      pool.database->route == Route::replica || now() < pool.catalog.unreadable_until)
    return false;
  const Catalog& catalog = catalog_of(server);
  const bool recent = catalog.has_seen_all_ddl() && now() < poll_time(catalog, Catalog::kLifetime, 100);
  if (recent || catalog.schedule.running != 0) return false;
  server.reading = std::make_unique<CatalogReading>(server.catalog);
  read_versions(server, InternalQuery::catalog);
  return true;
}

bool CatalogReader::reads_baseline(Server& server) {
  Client& client = *server.client;
  Pool& pool = *server.pool;
  if (use<CommitGuard>().mode_of(client) == RecoveryMode::off || client.recovery) return false;
  client.session.has_baseline = true;
  if (pool.database->route == Route::replica) return false;
  pool.catalog.polls = pool.catalog.keeps_baseline = true;
  if (catalog_of(server).known() || now() < pool.catalog.unreadable_until) return false;
  server.reading = std::make_unique<CatalogReading>(server.catalog);
  want_input(client, false);
  read_versions(server, InternalQuery::catalog);
  return true;
}

bool CatalogReader::reads_definitions(Server& server, References wanted, uint32_t unknown) {
  Catalog& catalog = catalog_of(server);
  if (now() < server.pool->catalog.unreadable_until) return false;
  server.reading = std::make_unique<CatalogReading>(server.catalog);
  server.reading->wanted = std::move(wanted);
  server.reading->unknown = unknown;
  const bool postponed = is_too_large(catalog) && now() < poll_time(catalog, 0, 50);
  if (postponed && !catalog.has_seen_all_ddl()) {
    catalog.forget_definitions();
    catalog.confirm(catalog.confirmed_at(), catalog.ddl_count());
  }
  if (!catalog.is_current(now()) && !postponed)
    read_versions(server, InternalQuery::session);
  else if (!read_missing(server))
    server.reading.reset();
  return server.reading != nullptr;
}

void CatalogReader::read_versions(Server& server, InternalQuery kind) {
  const Catalog& catalog = *server.catalog;
  for (Server* each : servers_with_calls(catalog)) {
    if ((each->left.traces.kinds & trace::call) != 0) continue;
    for (auto& [key, call] : each->left.unchecked.calls) call.ended_before = call.ended_before.value_or(now());
  }
  server.reading->began_at = now();
  send(server, kind,
       catalog.known() ? CatalogQuery::for_stamp(server.traits) : CatalogQuery::for_versions(server.traits, {}));
}

// False: nothing is missing, or the search has to end.
bool CatalogReader::read_missing(Server& server) {
  const CatalogReading& reading = *server.reading;
  if (reading.wanted.empty() || reading.queries >= kMostCatalogQueries) return false;
  const std::vector<std::string> missing = server.catalog->reach(reading.wanted).missing;
  if (missing.empty()) return false;
  send(server, InternalQuery::session, CatalogQuery::for_definitions(server.traits, missing));
  return true;
}

void CatalogReader::send(Server& server, InternalQuery kind, CatalogQuery query) {
  CatalogReading& reading = *server.reading;
  ++reading.queries;
  reading.query = std::move(query);
  reading.sent_at = now();
  reading.ddl_count = server.catalog->ddl_count();
  reading.generation = server.catalog->generation();
  want_input(server, true);  // also when its client reads slowly
  use<InternalQueries>().start(server, kind, reading.query.sql());
}

void CatalogReader::answered(Server& server) {
  CatalogReading& reading = *server.reading;
  Catalog& catalog = *server.catalog;
  CatalogQuery& query = reading.query;
  if (query.failed()) {
    server.pool->catalog.unreadable_until = now() + (query.denied() ? PoolAccess::kRemembered : Catalog::kLifetime);
    if (query.reads_versions()) {
      for (Server* each : servers_with_calls(catalog))
        distrust(*each, "the definitions of its calls could not be read");
    }
  } else if (query.only_stamp() && query.stamp != catalog.schedule.stamp) {
    const InternalQuery kind = reading.unknown != 0 ? InternalQuery::session : InternalQuery::catalog;
    return send(server, kind, CatalogQuery::for_versions(server.traits, catalog.versions().total));
  } else {
    if (query.reads_versions())
      versions_read(server, reading);
    else if (reading.generation == catalog.generation())
      catalog.add(std::move(query.definitions));
    if (read_missing(server)) return;
  }
  const uint32_t unknown = reading.unknown;
  server.reading.reset();
  if (unknown != 0) return use<SessionTracker>().send_check(server, unknown);
  Pool& pool = *server.pool;
  if (Client* client = server.client) {
    use<Assignment>().requeue(*client);
    use<Assignment>().serve_queue(pool);
  } else if (server.close_when_free) {
    use<Closer>().close_server(server, server.close_reason);
  } else {
    use<Assignment>().make_idle(server);
  }
}

void CatalogReader::versions_read(Server& server, CatalogReading& reading) {
  Catalog& catalog = *server.catalog;
  Catalog::Schedule& schedule = catalog.schedule;
  // One slow answer says more about the load than about the catalog.
  schedule.cost = std::min(now() - reading.began_at, std::max(2 * schedule.cost, kSlowestPoll / 20));
  const bool overtaken = reading.sent_at < catalog.confirmed_at() ||
                         (reading.query.unchanged() && reading.generation != catalog.generation());
  if (overtaken) return;
  schedule.stamp = reading.query.stamp.value_or(0);
  if (!reading.query.only_stamp() && !reading.query.unchanged())
    catalog.replace_versions(std::move(reading.query.versions), now());
  catalog.confirm(reading.sent_at, reading.ddl_count);
  confirm_calls(catalog, reading.sent_at);
  const bool needed = (now() < schedule.needed_until && !is_too_large(catalog)) || !servers_with_calls(catalog).empty();
  schedule.due_at = needed ? std::max(reading.sent_at + kPollInterval, now() + kPollInterval / 5) : Catalog::kNever;
}

void CatalogReader::confirm_calls(const Catalog& catalog, TimePoint sent_at) {
  for (Server* server : servers_with_calls(catalog)) {
    UncheckedCalls& unchecked = server->left.unchecked;
    const auto is_valid = [&](const auto& each) { return holds(each.first, each.second, catalog.versions()); };
    if (std::exchange(unchecked.generation, catalog.generation()) != catalog.generation() &&
        !std::ranges::all_of(unchecked.calls, is_valid)) {
      distrust(*server, kRedefined);
      continue;
    }
    std::erase_if(unchecked.calls,
                  [&](const auto& each) { return each.second.ended_before.value_or(Catalog::kNever) <= sent_at; });
  }
}

std::vector<Server*> CatalogReader::servers_with_calls(const Catalog& catalog) const {
  std::vector<Server*> found;
  for (const auto& pool : use<Registry>().pools()) {
    if (!pool->catalog.polls) continue;
    for (ServerList* list : {&pool->idle, &pool->assigned, &pool->busy}) {
      for (Server& server : *list) {
        if (server.catalog.get() == &catalog && !server.left.unchecked.calls.empty() && !server.outdated)
          found.push_back(&server);
      }
    }
  }
  return found;
}

// A pinned client keeps its server, also under server_fast_close.
void CatalogReader::distrust(Server& server, std::string_view why) {
  if (server.dead || server.pool == nullptr) return;  // another worker compares the calls of a server that it adopts
  server.outdated = true;
  server.close_reason = why;
  if (server.client == nullptr) use<Closer>().retire(server, why);
}

void CatalogReader::tick(Pool& pool) {
  PoolCatalog& state = pool.catalog;
  if (state.keeps_baseline && std::exchange(state.assignments, pool.stats.assignments) != pool.stats.assignments) {
    for (ServerList* list : {&pool.idle, &pool.assigned}) {
      for (Server& server : *list) {
        Catalog& catalog = catalog_of(server);
        const bool changed = !catalog.has_seen_all_ddl();
        schedule_poll(catalog,
                      changed ? poll_time(catalog, Catalog::kLifetime, 100) : poll_time(catalog, 5'000'000, 1000));
      }
    }
  }
  for (Server& server : pool.idle) {
    if (!server.close_when_free && refreshes(server)) return use<WorkerSharing>().publish(pool);
  }
}

void CatalogReader::sweep() {
  std::erase_if(catalogs_, [](const auto& each) { return each.second.expired(); });
}

}  // namespace pgdba::pool
