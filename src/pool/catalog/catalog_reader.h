// Keeps the catalogs of a worker up to date, with queries on the server connections of its pools.
//
// Invariant: a server that has run an unchecked call is closed if the next query for the versions fails, or shows that
// a definition within reach of that call has changed. That query is due half a second after the previous one.
#pragma once

#include "pool/component.h"

namespace pgdba::pool {

class CatalogReader
    : Component<Assignment, Closer, CommitGuard, InternalQueries, Registry, SessionTracker, WorkerSharing> {
 public:
  using Component::Component;
  Catalog& catalog_of(Server& server) { return server.catalog ? *server.catalog : attach(server); }
  [[nodiscard]] bool is_readable(Server& server);

  // For an idle server. True: it is busy with InternalQuery::catalog now.
  bool refreshes(Server& server);
  // Recovery needs versions that are older than the transaction. True: this idle server reads them for the login.
  bool reads_for_login(Server& server, Client& client);
  // The same for the client of this server, which waits only if there are no versions at all.
  bool reads_baseline(Server& server);
  // Under InternalQuery::session. True: SessionTracker::send_check() follows when the definitions have been read.
  bool reads_definitions(Server& server, References wanted, uint32_t unknown);
  void answered(Server& server);

  void note_unchecked(Server& server, VersionKey key, const SummaryRef* summary);  // null: the name leads nowhere
  void expect_calls(Server& server);
  void adopted(Server& server);
  void tick(Pool& pool);
  void sweep();

 private:
  Catalog& attach(Server& server);
  void read_versions(Server& server, InternalQuery kind);
  bool read_missing(Server& server);
  void send(Server& server, InternalQuery kind, CatalogQuery query);
  void versions_read(Server& server, CatalogReading& reading);
  void confirm_calls(const Catalog& catalog, TimePoint sent_at);
  [[nodiscard]] std::vector<Server*> servers_with_calls(const Catalog& catalog) const;
  void distrust(Server& server, std::string_view why);

  std::map<std::pair<std::string, std::string>, std::weak_ptr<Catalog>> catalogs_;  // by address and database
};

}  // namespace pgdba::pool
