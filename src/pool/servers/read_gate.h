// Holds the transactions of role=replica and role=any entries until a member has the commits that max_staleness
// requires, and drives the waits of ReadRouter (docs/design/replica-reads.md).
//
// This component only chooses the member. Assignment asks ReadPositions again for the server that it picks, and returns
// the client here if that fails.
// Invariants: a transaction runs unbounded only without a primary, and only if its max_staleness allows that. A client
// changes to another replica only with a sample that is newer than all that it has read.
#pragma once

#include "pool/servers/read_router.h"

namespace pgdba::pool {

class ReadGate : Component<Assignment, ReadPositions, ReadRouter, ReplicaReads> {
 public:
  using Component::Component;
  // For an idle client. False: it can request a server of its pool.
  bool takes(Client& client, std::string_view input) {
    const Database& database = *client.pool->database;
    if (database.route == Route::primary) return use<ReadRouter>().takes(client, input);
    return database.max_staleness && !client.own && waits(client);
  }
  // For a client that has kept its server, before its next transaction.
  bool session_waits(Client& client) { return client.pool->database->max_staleness && !client.own && waits(client); }

  [[nodiscard]] bool idle() const { return use<ReadPositions>().waiting().empty(); }
  void progress();  // after each round of events

 private:
  bool waits(Client& client);
  bool may_continue(Client& client);
  bool continues_without_primary(Client& client);
  bool choose_member(Client& client);
  bool waits_for_candidate(Client& client);
  void check_timeouts(Client& client);
};

}  // namespace pgdba::pool
