// Reads the responses to the pooler's own queries, and the messages of idle servers.
//
// Invariant: when a query has ended, its server runs another one, continues with its client, or returns to the pool.
#pragma once

#include "pool/login/login_checks.h"
#include "pool/relay/session_reports.h"
#include "pool/servers/assignment.h"
#include "pool/servers/commit_confirmer.h"
#include "pool/servers/connect_failures.h"
#include "pool/servers/recovery_driver.h"
#include "pool/servers/replica_reads.h"
#include "pool/servers/server_kind.h"
#include "pool/servers/server_verifier.h"

namespace pgdba::pool {

class InternalQueries : Component<Assignment, CommitConfirmer, ConnectFailures, LoginChecks, RecoveryDriver,
                                  ReplicaReads, ServerKind, ServerVerifier, SessionReports> {
 public:
  using Component::Component;
  // For a server with no outstanding response. Anything but an asynchronous message closes it.
  size_t idle_responses(Server& server, std::string_view in);
  // Reads the responses to an internal query. Most errors close the server.
  size_t responses(Server& server, std::string_view in);

 private:
  void finished(Server& server);
  void login_checked(Server& server);
  void session_checked(Server& server);
  void failed(Server& server, std::string_view error_body);
  bool survives_error(Server& server, std::string_view message);
};

}  // namespace pgdba::pool
