// Establishes that the commits of a server are on the synchronous standbys (docs/design/transaction-recovery.md).
//
// The server's own session may be in a transaction or a pipeline, so a helper runs the queries: an idle server of the
// pool, or else a connection beyond the pool's limits, which the waiting clients may exhaust.
//
// Invariants: a helper confirms only the responses that had arrived before its first query, and only if that query has
// found their backend. A pool has one running helper per address. A wait ends with 08007 after failover_hold_timeout.
#pragma once

#include "pool/servers/connector.h"

namespace pgdba::pool {

class CommitConfirmer : Component<Connector> {
 public:
  using Component::Component;
  // After the confirmation, CancelOverlap::confirmed is set, and the server's input is presented again.
  void request(Server& server);
  [[nodiscard]] static bool awaits(const Server& server) { return server.confirmation_list.is_linked(); }

  // For a server that is about to become idle. True: it has become a helper, or has been closed.
  bool takes(Server& server);
  static void read(Server& helper, const wire::Message& message);
  bool answered(Server& helper);  // true: it is free

  [[nodiscard]] bool idle() const { return waiting_.empty() && helpers_.empty(); }
  void progress();  // after each round of events

 private:
  using List = ListBy<Server, &Server::confirmation_list>;

  static std::vector<Server*> open_servers_of(List& list);
  [[nodiscard]] std::vector<Server*> served_by(const Server& helper);
  [[nodiscard]] bool has_running_helper(const Server& server);
  [[nodiscard]] bool is_usable(const Server& helper, const Server& server) const;
  void back_off(ConfirmationWait& wait) const;
  void find_helper(Server& server);
  void start(Server& helper);
  bool match_backends(Server& helper, const std::vector<std::string>& values);
  void give_up(Server& server);

  List waiting_;
  List helpers_;  // including those that are still connecting
};

}  // namespace pgdba::pool
