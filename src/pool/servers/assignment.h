// Assigns servers to clients, and prepares a released server for its next client.
//
// Invariants: a server is assigned to one client at a time, and never if its term is older than the newest known. It
// becomes idle only outside of a transaction, with no response or cancel request outstanding. After a pool that follows
// a cluster has lost a server, each of its other servers answers server_check_query, if it is set, before it is
// assigned again.
#pragma once

#include "pool/login/admission.h"
#include "pool/login/login_checks.h"
#include "pool/servers/commit_confirmer.h"
#include "pool/servers/connector.h"
#include "pool/servers/preconnect.h"
#include "pool/servers/replica_reads.h"
#include "pool/servers/server_picker.h"
#include "pool/servers/worker_sharing.h"

namespace pgdba::pool {

class Assignment : Component<Admission, CommitConfirmer, Connector, LoginChecks, Preconnector, ReadPositions,
                             ReplicaReads, ServerPicker, WorkerSharing> {
 public:
  using Component::Component;
  // For a client that has a request and no server: assigns one, or queues the client.
  void request_server(Client& client, std::string_view input);
  void end_wait(Client& client);  // for a client of ReadGate, with or without a server
  void serve(Pool& pool);         // at the end of an event in which Pool::wake() was called
  // Returns a client to the head of the queue, because its server can no longer be used. None of its requests has been
  // sent.
  void requeue(Client& client);
  void reset_answered(Server& server);  // its client has waited for that
  void take_from_client(Server& server);
  // Takes a server with no outstanding response from its client, and recycles it.
  void release(Server& server);
  void recycle(Server& server);  // closes it, resets it, or makes it idle
  void make_idle(Server& server);
  // After an internal query on a server that has no client.
  void query_ended(Server& server);
  void poll_ended(Server& server);

  void adopt(Transfer transfer, Pool& pool);
  void refused(Pool& pool);  // the worker that was asked has no idle server

 private:
  void serve_queue(Pool& pool);
  void open_servers(Pool& pool, bool may_ask = true);
  bool polls_catalog(Server& server);
  enum class Assigned : uint8_t { no, yes, left_queue };

  Assigned assign(Pool& pool, Client& client);
  void link(Server& server, Client& client);
  void finish_link(Server& server, Client& client);
};

}  // namespace pgdba::pool
