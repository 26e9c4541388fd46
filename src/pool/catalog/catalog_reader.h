// Keeps the catalogs of a worker up to date, with queries on the server connections of its pools.
//
// Invariant: one refresh of a catalog runs at a time, on a server that has no client, except for the first one under
// transaction recovery. Before a session query, only the definitions that its transaction reaches are read.
#pragma once

#include <map>

#include "pool/catalog/catalog.h"
#include "pool/catalog/catalog_query.h"

namespace pgdba::pool {

// Counts the transactions with DDL of all workers by the name of their database. Names can share a counter.
class DdlCounters {
 public:
  std::atomic<uint64_t>& of(std::string_view database) {
    return all_[std::hash<std::string_view>{}(database) % all_.size()];
  }

 private:
  std::array<std::atomic<uint64_t>, 1021> all_{};
};

// Of one worker.
class Catalogs {
 public:
  explicit Catalogs(DdlCounters& ddl) : ddl_(ddl) {}
  std::shared_ptr<Catalog> of(const Database& database, const std::string& address);
  void note_ddl(const std::string& database, Ddl ddl) const;
  void sweep();

 private:
  DdlCounters& ddl_;
  std::map<std::pair<std::string, std::string>, std::weak_ptr<Catalog>> all_;  // by address and database
};

struct PoolCatalog {
  Catalogs* catalogs = nullptr;
  bool polls = false;
  TimePoint unreadable_until = 0;
  std::shared_ptr<Catalog> last;  // outlives the servers of a lost primary
};

// A series of catalog queries on one server. A refresh reads the stamp, the versions, the roots of the survey and their
// definitions, as far as they have changed. Before a session query, only the definitions that `wanted` reaches are
// read.
struct CatalogReading {
  CatalogReading(std::shared_ptr<Catalog> of, bool refresh) : catalog(std::move(of)), refreshes(refresh) {
    if (refreshes) catalog->schedule.running = true;
  }
  ~CatalogReading() {
    if (refreshes) catalog->schedule.running = false;
  }
  CatalogReading(const CatalogReading&) = delete;
  CatalogReading& operator=(const CatalogReading&) = delete;

  const std::shared_ptr<Catalog> catalog;
  const bool refreshes;
  References wanted;
  std::shared_ptr<Definitions> interim;  // null: the definitions are those of the catalog
  Definitions roots;                     // of the survey
  bool surveys = false;
  int queries = 0;
  CatalogQuery query;
  uint64_t generation = 0;  // of the catalog when that was sent
  DdlCounts ddl;            // when the refresh began
};

class CatalogReader : BackendPart {
 public:
  static constexpr TimePoint kPollInterval = Catalog::kLifetime / 2;

  using BackendPart::BackendPart;
  void join(PoolCatalog* pool) {
    pool_ = pool;
    catalog_ = nullptr;
  }
  Catalog& current() { return catalog_ ? *catalog_ : attach(); }
  [[nodiscard]] const std::shared_ptr<Catalog>& attached() const { return catalog_; }  // null before current()
  [[nodiscard]] bool is_readable() const { return now() >= pool_->unreadable_until; }
  // Like the login checks, the survey needs real PostgreSQL and session tracking.
  [[nodiscard]] bool surveys() const { return pool().mode != PoolMode::session && checks_logins(pool()); }
  // All false in a pool without a survey.
  [[nodiscard]] DatabaseFacts facts() const {
    if (!surveys()) return {};
    return catalog_ ? catalog_->facts(now()) : DatabaseFacts{.immutable_reads_session = true};
  }
  // Keeps its catalog current for a while.
  void expect_use();
  void note_ddl(Ddl ddl) const { pool_->catalogs->note_ddl(pool().database->server_name, ddl); }
  [[nodiscard]] TimePoint due_time();  // of the next refresh

  // These start InternalQuery::catalog.
  void refresh();
  // A new session should find the objects that exist at its login. True: this idle server reads them.
  bool reads_for_login(Greeting& greeting);
  // Recovery needs versions that are older than the transaction. True: there are none, and its client waits for them.
  bool reads_baseline();
  // True: InternalQuery::session reads some of them first. In either case, take_reached() then has their behavior.
  bool reads_definitions(References wanted);
  Behavior take_reached() { return std::exchange(reached_, {}); }

  [[nodiscard]] bool reads() const { return reading_ != nullptr; }
  void read(const wire::Message& message) { reading_->query.read(message); }
  // After the result of a query. True: the next one has been sent.
  bool continues();

 private:
  Catalog& attach();
  bool read_missing();
  void send(CatalogQuery query);
  bool takes_result();
  void confirm(const CatalogReading& reading) const;

  PoolCatalog* pool_ = nullptr;
  std::shared_ptr<Catalog> catalog_;
  std::unique_ptr<CatalogReading> reading_;
  Behavior reached_;
};

}  // namespace pgdba::pool
