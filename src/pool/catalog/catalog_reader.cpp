#include "pool/catalog/catalog_reader.h"

#include <algorithm>
#include <utility>

#include "pool/closer.h"
#include "pool/recovery/commit_guard.h"
#include "pool/relay/internal_queries.h"
#include "pool/relay/relay_text.h"
#include "pool/servers/assignment.h"
#include "pool/servers/worker_sharing.h"
#include "pool/session/session_tracker.h"

namespace pgdba::pool {

namespace {

constexpr TimePoint kPollInterval = Catalog::kLifetime / 2, kUseExpected = 30'000'000;
constexpr int kMostCatalogQueries = 64;

// Polls take at most 4 % of one connection's time.
TimePoint poll_interval(const Catalog& catalog) {
  return std::max(kPollInterval, 25 * catalog.schedule.cost);
}

bool is_firmly_reserved(const Server& server, TimePoint now) {
  return server.left.firmly_reserved && now < server.left.reserved_until;
}

std::string code_counter(const std::string& database) {
  return database + '\0';
}

Reach reach_of_wanted(const CatalogReading& reading) {
  return reading.interim ? reach_of(reading.wanted, *reading.interim, kUnknownVersions)
                         : reading.catalog->reach(reading.wanted);
}

Survey survey_of(const CatalogReading& reading) {
  const auto behavior_of = [&](std::string_view name) {
    const Source& source = reading.roots.at(std::string(name)).read;
    Reach reach = reading.catalog->reach(source.references);
    reach.behavior.add(source.behavior);
    reach.behavior.dynamic = reach.behavior.dynamic || !reach.missing.empty();
    return std::move(reach.behavior);
  };
  const Behavior immutable = behavior_of(kImmutableCalls);
  return {behavior_of(kUnnamedCalls), immutable.reads_session || immutable.dynamic || immutable.unverifiable};
}

}  // namespace

// The primary of a cluster remains the same database when it moves.
Catalog& CatalogReader::attach(Server& server) {
  const Database& database = *server.pool->database;
  std::weak_ptr<Catalog>& known =
      catalogs_[{database.route == Route::primary ? "" : server.address, database.server_name}];
  server.catalog = known.lock();
  if (!server.catalog)
    known = server.catalog = std::make_shared<Catalog>(ledger_.ddl_count(database.server_name),
                                                       ledger_.ddl_count(code_counter(database.server_name)));
  server.pool->catalog.last = server.catalog;
  return *server.catalog;
}

void CatalogReader::note_ddl(const Server& server, Ddl ddl) const {
  const std::string& database = server.pool->database->server_name;
  if (ddl == Ddl::code) ledger_.ddl_count(code_counter(database)).fetch_add(1, std::memory_order_release);
  if (ddl != Ddl::none) ledger_.ddl_count(database).fetch_add(1, std::memory_order_release);
}

void CatalogReader::assigned(Server& server) {
  server.left.texts.recorded = server.pool->catalog.has_calls;
  server.left.calls.skipped = false;
  if (server.client->own || !surveys(*server.pool)) return;
  expect_use(server);
  const Survey* survey = server.catalog->survey(now());
  if (survey == nullptr || survey->needs_texts()) server.left.texts.recorded = true;
}

void CatalogReader::expect_use(Server& server) {
  server.pool->catalog.polls = true;
  catalog_of(server).schedule.needed_until = now() + kUseExpected;
}

TimePoint CatalogReader::due_time(Server& server) {
  const Catalog& catalog = catalog_of(server);
  const Catalog::Schedule& schedule = catalog.schedule;
  if (schedule.running || now() >= schedule.needed_until || !is_readable(server) || !may_assign(*server.pool))
    return Catalog::kNever;
  return catalog.has_seen_all_ddl() ? schedule.due_at : schedule.rests_until;
}

// The last client of this server may return at once, so tick() has some time to find another one.
bool CatalogReader::refreshes(Server& server) {
  const TimePoint due = due_time(server);
  if (now() < due || is_firmly_reserved(server, now())) return false;
  if (server.pool->waiting.empty() && (now() < due + kPollInterval / 2 || now() < server.left.reserved_until))
    return false;
  refresh(server);
  return true;
}

bool CatalogReader::reads_for_login(Server& server, Client& client) {
  constexpr TimePoint kRecent = 100'000;
  Pool& pool = *server.pool;
  if (std::exchange(client.session.greeting.has_read_catalog, true) || !surveys(pool) || !is_readable(server))
    return false;
  const bool first = !pool.catalog.polls;
  expect_use(server);
  const Catalog& catalog = *server.catalog;
  const Catalog::Schedule& schedule = catalog.schedule;
  const bool recent = now() < schedule.rests_until ||
                      (catalog.is_current(now()) && now() < schedule.began_at + std::max(kRecent, 50 * schedule.cost));
  if ((recent && !first) || schedule.running || catalog.is_large()) return false;
  refresh(server);
  return true;
}

bool CatalogReader::reads_baseline(Server& server) {
  Client& client = *server.client;
  if (use<CommitGuard>().mode_of(client) == RecoveryMode::off || client.recovery) return false;
  client.session.has_baseline = true;
  const Catalog& catalog = catalog_of(server);
  if (server.pool->database->route == Route::replica || catalog.known() || catalog.schedule.running ||
      !is_readable(server))
    return false;
  want_input(client, false);
  refresh(server);
  return true;
}

bool CatalogReader::reads_definitions(Server& server, References wanted, uint32_t unknown) {
  Catalog& catalog = catalog_of(server);
  server.reading = std::make_unique<CatalogReading>(server.catalog, unknown);
  server.reading->wanted = std::move(wanted);
  if (!catalog.knows_code(now())) server.reading->interim = catalog.interim_definitions(now());
  if (!read_missing(server)) server.reading.reset();
  return server.reading != nullptr;
}

void CatalogReader::refresh(Server& server) {
  Catalog& catalog = *server.catalog;
  catalog.schedule.began_at = now();
  server.reading = std::make_unique<CatalogReading>(server.catalog, 0);
  server.reading->ddl = catalog.ddl_counts();
  server.reading->idle_since = server.since;
  send(server,
       catalog.known() ? CatalogQuery::for_stamp(server.traits) : CatalogQuery::for_versions(server.traits, {}));
}

// False: nothing is missing, or the search has to end.
bool CatalogReader::read_missing(Server& server) {
  const CatalogReading& reading = *server.reading;
  Reach reach = reach_of_wanted(reading);
  if (!reading.refreshes()) server.left.calls.reached = std::move(reach.behavior);
  if (reach.missing.empty() || reading.queries >= kMostCatalogQueries || !is_readable(server)) return false;
  send(server, CatalogQuery::for_definitions(server.traits, reach.missing));
  return true;
}

void CatalogReader::send(Server& server, CatalogQuery query) {
  CatalogReading& reading = *server.reading;
  ++reading.queries;
  reading.query = std::move(query);
  reading.generation = server.catalog->generation();
  want_input(server, true);  // also when its client reads slowly
  use<InternalQueries>().start(server, reading.refreshes() ? InternalQuery::catalog : InternalQuery::session,
                               reading.query.sql());
}

// Takes the result of a query. True: the next one has been sent.
bool CatalogReader::continues(Server& server) {
  CatalogReading& reading = *server.reading;
  Catalog& catalog = *server.catalog;
  Catalog::Schedule& schedule = catalog.schedule;
  CatalogQuery& query = reading.query;
  if (query.only_stamp() && query.stamp != schedule.stamp) {
    send(server, CatalogQuery::for_versions(server.traits, catalog.versions().total));
    return true;
  }
  if (query.reads_versions()) {
    // One slow answer says more about the load than about the catalog.
    schedule.cost = std::min(now() - schedule.began_at, std::max<TimePoint>(2 * schedule.cost, 5000));
    schedule.stamp = query.stamp.value_or(0);
    if (!query.only_stamp() && !query.unchanged()) catalog.replace_versions(std::move(query.versions), now());
    confirm(reading);
    if (!surveys(*server.pool) || !catalog.needs_survey()) return false;
    send(server, CatalogQuery::for_survey(server.traits));
    return true;
  }
  if (reading.refreshes() && reading.roots.empty()) {
    reading.roots = std::move(query.definitions);
    for (const auto& [name, root] : reading.roots)
      reading.wanted.insert(reading.wanted.end(), root.read.references.begin(), root.read.references.end());
  } else if (reading.interim) {
    reading.interim->merge(query.definitions);
  } else if (reading.generation == catalog.generation()) {
    catalog.add(std::move(query.definitions));
  }
  if (read_missing(server)) return true;
  if (reading.refreshes()) {
    catalog.replace_survey(survey_of(reading));
    confirm(reading);
  }
  return false;
}

// Continual DDL keeps one connection busy for at most a fifth of the time.
void CatalogReader::confirm(const CatalogReading& reading) const {
  Catalog& catalog = *reading.catalog;
  Catalog::Schedule& schedule = catalog.schedule;
  const TimePoint interval = poll_interval(catalog);
  catalog.confirm(reading.ddl, now() + 2 * interval);
  schedule.due_at = now() + interval;
  schedule.rests_until = now() + 4 * (now() - schedule.began_at);
}

void CatalogReader::answered(Server& server) {
  if (const CatalogQuery& query = server.reading->query; query.failed())
    server.pool->catalog.unreadable_until = now() + (query.denied() ? PoolAccess::kRemembered : Catalog::kLifetime);
  else if (continues(server))
    return;
  const uint32_t unknown = server.reading->unknown;
  const TimePoint idle_since = server.reading->idle_since;
  server.reading.reset();
  if (unknown != 0) return use<SessionTracker>().send_check(server, unknown);
  Pool& pool = *server.pool;
  if (Client* client = server.client) {
    use<Assignment>().requeue(*client);
  } else if (server.close_when_free) {
    server.close(server.close_reason);
  } else {
    const uint64_t assignments = pool.stats.assignments;
    use<Assignment>().make_idle(server);
    // A poll does not postpone server_idle_timeout, nor change the order in which servers are used.
    const auto own = std::ranges::find_if(pool.idle, [&](const Server& each) { return &each == &server; });
    if (own == pool.idle.end() || assignments != pool.stats.assignments) return;
    server.list.unlink();
    server.since = idle_since;
    pool.idle.insert(std::ranges::find_if(pool.idle, [&](const Server& each) { return each.since <= idle_since; }),
                     server);
  }
}

// Prefers the server that has been idle for longest, and one that no client may want for its sequence values.
void CatalogReader::tick(Pool& pool) {
  Server* chosen = nullptr;
  for (Server& server : pool.idle) {
    if (server.close_when_free || is_firmly_reserved(server, now()) || now() < due_time(server)) continue;
    if (chosen == nullptr || now() >= server.left.reserved_until) chosen = &server;
  }
  if (chosen == nullptr) return;
  refresh(*chosen);
  use<WorkerSharing>().publish(pool);
}

void CatalogReader::sweep() {
  std::erase_if(catalogs_, [](const auto& each) { return each.second.expired(); });
}

}  // namespace pgdba::pool
