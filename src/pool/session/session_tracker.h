// Finds out what a transaction has left in its session: settings, which follow the client, and objects, which pin it.
//
// The SQL text only raises the suspicion (traces.h). The server is queried after the transaction, so a rollback, an
// error or PostgreSQL's spelling of a value need no special care. Invariant: a server on which state is suspected is
// not assigned to another client before that query has been answered.
#pragma once

#include "pool/component.h"

namespace pgdba::pool {

// Lists the reasons why a client is pinned (traces.h).
std::string pins_text(uint32_t pins);

class SessionTracker : Component<Assignment, CatalogReader, Closer, Connector, Dispatcher, FunctionCalls,
                                 InternalQueries, ReplicaReads, SequenceValues, ServerVerifier> {
 public:
  using Component::Component;
  // `references` and `statement` are null if they are not known.
  void suspect(Client& client, Traces traces, const References* references);
  void suspect_bound(Client& client, Traces traces, const Statement* statement, std::string_view values);
  [[nodiscard]] uint32_t unknown_of(const Server& server) const;
  bool session_stays(Server& server);
  void ask_session(Server& server, uint32_t unknown);
  void send_check(Server& server, uint32_t unknown);
  void session_known(Server& server);
  static void leave_behind(Server& server, uint32_t kinds);
  bool refuses(Client& client, const Traces& traces) const;
  void count_pins(Client& client, uint32_t pins) const;
  void pin(Client& client, uint32_t pins);

 private:
  [[nodiscard]] bool may_be_temporary(const Server& server) const;
  [[nodiscard]] uint32_t unknown_state(const Server& server) const;
  [[nodiscard]] std::vector<std::string> unlisted_settings(const Server& server, const Traces& traces) const;
  bool retries(Server& server, const SessionQuery& query);
  void send_session_query(Server& server, SessionQuery::Request request);
  void remember_objects(Client& client, const SessionQuery& query, uint32_t pins) const;
  std::vector<Setting> own_settings(Server& server, const SessionQuery& query);
};

}  // namespace pgdba::pool
