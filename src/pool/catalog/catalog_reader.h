// Keeps the catalogs of a worker up to date, with queries on the server connections of its pools.
//
// Invariant: one refresh of a catalog runs at a time, on a server that has no client, except for the first one under
// transaction recovery. Before a session query, only the definitions that its transaction reaches are read.
#pragma once

#include "pool/component.h"

namespace pgdba::pool {

class CatalogReader : Component<Assignment, Closer, CommitGuard, InternalQueries, SessionTracker, WorkerSharing> {
 public:
  using Component::Component;
  Catalog& catalog_of(Server& server) { return server.catalog ? *server.catalog : attach(server); }
  [[nodiscard]] bool is_readable(const Server& server) const { return now() >= server.pool->catalog.unreadable_until; }
  // Like the login checks, the survey needs real PostgreSQL and session tracking.
  [[nodiscard]] bool surveys(const Pool& pool) const { return pool.mode != PoolMode::session && checks_logins(pool); }
  // All false in a pool without a survey.
  [[nodiscard]] DatabaseFacts facts(const Server& server) const {
    if (!surveys(*server.pool)) return {};
    return server.catalog ? server.catalog->facts(now()) : DatabaseFacts{.immutable_reads_session = true};
  }
  // The server has received a client.
  void assigned(Server& server);
  // Keeps its catalog current for a while.
  void expect_use(Server& server);
  void note_ddl(const Server& server, Ddl ddl) const;

  // For an idle server. True: it is busy with InternalQuery::catalog now.
  bool refreshes(Server& server);
  // A new session should find the objects that exist at its login. True: this idle server reads them.
  bool reads_for_login(Server& server, Client& client);
  // Recovery needs versions that are older than the transaction. True: there are none, and its client waits for them.
  bool reads_baseline(Server& server);
  // Under InternalQuery::session. True: SessionTracker::send_check() follows when the definitions have been read.
  // In either case, TransactionCalls::reached receives their behavior.
  bool reads_definitions(Server& server, References wanted, uint32_t unknown);
  void answered(Server& server);

  void tick(Pool& pool);
  void sweep();

 private:
  Catalog& attach(Server& server);
  [[nodiscard]] TimePoint due_time(Server& server);
  void refresh(Server& server);
  bool read_missing(Server& server);
  void send(Server& server, CatalogQuery query);
  bool continues(Server& server);
  void confirm(const CatalogReading& reading) const;

  std::map<std::pair<std::string, std::string>, std::weak_ptr<Catalog>> catalogs_;  // by address and database
};

}  // namespace pgdba::pool
