#include "pool/catalog/catalog_reader.h"

#include <algorithm>
#include <utility>

namespace pgdba::pool {

namespace {

constexpr TimePoint kUseExpected = 30'000'000;
constexpr int kMostCatalogQueries = 64;

// Polls take at most 4 % of one connection's time.
TimePoint poll_interval(const Catalog& catalog) {
  return std::max(CatalogReader::kPollInterval, 25 * catalog.schedule.cost);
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
std::shared_ptr<Catalog> Catalogs::of(const Database& database, const std::string& address) {
  std::weak_ptr<Catalog>& known = all_[{database.route == Route::primary ? "" : address, database.server_name}];
  std::shared_ptr<Catalog> catalog = known.lock();
  if (!catalog)
    known = catalog =
        std::make_shared<Catalog>(ddl_.of(database.server_name), ddl_.of(code_counter(database.server_name)));
  return catalog;
}

void Catalogs::note_ddl(const std::string& database, Ddl ddl) const {
  if (ddl == Ddl::code) ddl_.of(code_counter(database)).fetch_add(1, std::memory_order_release);
  if (ddl != Ddl::none) ddl_.of(database).fetch_add(1, std::memory_order_release);
}

void Catalogs::sweep() {
  std::erase_if(all_, [](const auto& each) { return each.second.expired(); });
}

Catalog& CatalogReader::attach() {
  pool_->last = catalog_ = pool_->catalogs->of(*pool().database, server_.address);
  return *catalog_;
}

bool CatalogReader::reads_baseline() {
  const Catalog& catalog = current();
  if (pool().database->route == Route::replica || catalog.known() || catalog.schedule.running || !is_readable())
    return false;
  client().want_input(false);
  refresh();
  return true;
}

void CatalogReader::expect_use() {
  pool_->polls = true;
  current().schedule.needed_until = now() + kUseExpected;
}

TimePoint CatalogReader::due_time() {
  const Catalog& catalog = current();
  const Catalog::Schedule& schedule = catalog.schedule;
  if (schedule.running || now() >= schedule.needed_until || !is_readable() || !may_assign(pool()))
    return Catalog::kNever;
  return catalog.has_seen_all_ddl() ? schedule.due_at : schedule.rests_until;
}

bool CatalogReader::reads_for_login(Greeting& greeting) {
  constexpr TimePoint kRecent = 100'000;
  if (std::exchange(greeting.has_read_catalog, true) || !surveys() || !is_readable()) return false;
  const bool first = !pool_->polls;
  expect_use();
  const Catalog& catalog = current();
  const Catalog::Schedule& schedule = catalog.schedule;
  const bool recent = now() < schedule.rests_until ||
                      (catalog.is_current(now()) && now() < schedule.began_at + std::max(kRecent, 50 * schedule.cost));
  if ((recent && !first) || schedule.running || catalog.is_large()) return false;
  refresh();
  return true;
}

bool CatalogReader::reads_definitions(References wanted) {
  Catalog& catalog = current();
  reading_ = std::make_unique<CatalogReading>(catalog_, false);
  reading_->wanted = std::move(wanted);
  if (!catalog.knows_code(now())) reading_->interim = catalog.interim_definitions(now());
  if (!read_missing()) reading_.reset();
  return reading_ != nullptr;
}

void CatalogReader::refresh() {
  Catalog& catalog = current();
  catalog.schedule.began_at = now();
  reading_ = std::make_unique<CatalogReading>(catalog_, true);
  reading_->ddl = catalog.ddl_counts();
  send(catalog.known() ? CatalogQuery::for_stamp(server_.traits) : CatalogQuery::for_versions(server_.traits, {}));
}

// False: nothing is missing, or the search has to end.
bool CatalogReader::read_missing() {
  const CatalogReading& reading = *reading_;
  Reach reach = reach_of_wanted(reading);
  if (!reading.refreshes) reached_ = std::move(reach.behavior);
  if (reach.missing.empty() || reading.queries >= kMostCatalogQueries || !is_readable()) return false;
  send(CatalogQuery::for_definitions(server_.traits, reach.missing));
  return true;
}

void CatalogReader::send(CatalogQuery query) {
  CatalogReading& reading = *reading_;
  ++reading.queries;
  reading.query = std::move(query);
  reading.generation = catalog_->generation();
  server_.want_input(true);  // also when its client reads slowly
  server_.send_query(reading.refreshes ? InternalQuery::catalog : InternalQuery::session, reading.query.sql());
}

// Takes the result of a query. True: the next one has been sent.
bool CatalogReader::takes_result() {
  CatalogReading& reading = *reading_;
  Catalog& catalog = current();
  Catalog::Schedule& schedule = catalog.schedule;
  CatalogQuery& query = reading.query;
  if (query.only_stamp() && query.stamp != schedule.stamp) {
    send(CatalogQuery::for_versions(server_.traits, catalog.versions().total));
    return true;
  }
  if (query.reads_versions()) {
    // One slow answer says more about the load than about the catalog.
    schedule.cost = std::min(now() - schedule.began_at, std::max<TimePoint>(2 * schedule.cost, 5000));
    schedule.stamp = query.stamp.value_or(0);
    if (!query.only_stamp() && !query.unchanged()) catalog.replace_versions(std::move(query.versions), now());
    confirm(reading);
    reading.wanted = catalog.take_requested();
    reading.surveys = surveys() && catalog.needs_survey();
    if (!reading.surveys) return !reading.wanted.empty() && read_missing();
    send(CatalogQuery::for_survey(server_.traits));
    return true;
  }
  if (reading.surveys && reading.roots.empty()) {
    reading.roots = std::move(query.definitions);
    for (const auto& [name, root] : reading.roots)
      reading.wanted.insert(reading.wanted.end(), root.read.references.begin(), root.read.references.end());
  } else if (reading.interim) {
    reading.interim->merge(query.definitions);
  } else if (reading.generation == catalog.generation()) {
    catalog.add(std::move(query.definitions));
  }
  if (read_missing()) return true;
  if (reading.surveys) {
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

bool CatalogReader::continues() {
  if (const CatalogQuery& query = reading_->query; query.failed())
    pool_->unreadable_until = now() + (query.denied() ? PoolAccess::kRemembered : Catalog::kLifetime);
  else if (takes_result())
    return true;
  reading_.reset();
  return false;
}

}  // namespace pgdba::pool
