// Assigns servers to clients, and prepares a released server for its next client.
//
// Invariants: a server is assigned to one client at a time, and never if its term is older than the newest known. It
// becomes idle only outside of a transaction, with no response or cancel request outstanding. After a pool that follows
// a cluster has lost a server, each of its other servers answers server_check_query, if it is set, before it is
// assigned again.
#pragma once

#include "pool/component.h"

namespace pgdba::pool {

class Assignment : Component<Admission, CatalogReader, Closer, CommitConfirmer, ConnectFailures, Connector,
                             InternalQueries, LoginChecks, Preconnector, RecoveryDriver, ReplicaReads, RequestRelay,
                             ServerPicker, SessionReset, SessionSettings, WorkerSharing> {
 public:
  using Component::Component;
  // For a client that has a request and no server: assigns one, or queues the client.
  void request_server(Client& client, std::string_view input);
  void serve(Pool& pool);  // after Pool::wake()
  // Returns a client to the head of the queue, because its server can no longer be used. None of its requests has been
  // sent.
  void requeue(Client& client);
  void unlink(Server& server);
  // Takes a server with no outstanding response from its client, and recycles it.
  void release(Server& server);
  void recycle(Server& server);  // closes it, resets it, or makes it idle
  void make_idle(Server& server);
  void serve_queue(Pool& pool);

 private:
  bool assign(Pool& pool, Client& client);
  void link(Server& server, Client& client);
};

}  // namespace pgdba::pool
