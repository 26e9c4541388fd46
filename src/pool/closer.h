// Closes clients and servers, and removes them from every queue and counter.
//
// Invariants: a server with outstanding responses is closed together with its client, unless it becomes an orphan
// or only runs a session query. A client is never told that its
// transaction was rolled back if it may have committed, and receives no error in the middle of a message.
#pragma once

#include "pool/component.h"

namespace pgdba::pool {

inline constexpr CloseReason kCommitUnknown{
    .sqlstate = "08007", .text = "server connection lost: whether the transaction was committed is not known"};
// A client that commits a lost transaction after its error has not noticed that error, and must not continue.
inline constexpr CloseReason kCommitAfterLoss{
    .sqlstate = "08006", .text = "server connection lost: the transaction was rolled back, and cannot be committed"};

class Closer
    : Component<Assignment, BackendSignals, CancelRequests, ConnectFailures, Connector, LoginChecks, Orphans,
                Preconnector, RecoveryDriver, Registry, ReplicaReads, ServerPicker, SessionTracker, WorkerSharing> {
 public:
  using Component::Component;
  void client_gone(Client& client);
  void close_client(Client& client, CloseReason reason);
  void close_server(Server& server, std::string_view why);
  // The error for the client of a lost server. It states only what is certain, and is not sent twice.
  [[nodiscard]] CloseReason close_reason_of(const Server& server) const;
  void server_lost(Server& server, std::string_view why);
  void retire(Server& server, std::string_view why);  // closes it now, or when it is released
};

}  // namespace pgdba::pool
