// Closes clients and servers, and removes them from every queue and counter.
//
// Invariants: a server with outstanding responses is closed together with its client, unless it becomes an orphan
// or only runs a session query. A client is never told that its
// transaction was rolled back if it may have committed, and receives no error in the middle of a message.
#pragma once

#include "pool/pools/registry.h"
#include "pool/relay/backend_signals.h"
#include "pool/relay/cancel.h"
#include "pool/servers/assignment.h"
#include "pool/servers/connect_failures.h"
#include "pool/servers/connector.h"
#include "pool/servers/observers.h"
#include "pool/servers/orphans.h"
#include "pool/servers/recovery_driver.h"
#include "pool/servers/replica_reads.h"
#include "pool/servers/server_picker.h"
#include "pool/servers/server_verifier.h"

namespace pgdba::pool {

class Closer : Component<Assignment, BackendSignals, CancelRequests, ConnectFailures, Connector, Orphans,
                         RecoveryDriver, Registry, ReplicaReads, ServerPicker, ServerVerifier, Observers> {
 public:
  using Component::Component;
  void client_gone(Client& client);
  void server_lost(Server& server, std::string_view why);
  // At the end of the event in which they were marked for closing.
  void close_client(Client& client, CloseReason reason);
  void close_server(Server& server, std::string_view why);
};

}  // namespace pgdba::pool
