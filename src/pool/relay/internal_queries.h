// Runs the pooler's own queries on a server, and reads the messages of idle servers.
//
// Invariant: a server runs one internal query at a time, and no request of a client is sent to it meanwhile. When the
// query has ended, the component that started it continues.
#pragma once

#include "pool/component.h"

namespace pgdba::pool {

class InternalQueries : Component<Assignment, CatalogReader, Closer, CommitConfirmer, ConnectFailures, LoginChecks,
                                  RecoveryDriver, RelayOutput, ReplicaReads, ResponseRelay, ServerKind, ServerVerifier,
                                  SessionReset, SessionSettings, SessionTracker, UnixSocketSwitch> {
 public:
  using Component::Component;
  void start(Server& server, InternalQuery kind, std::string_view sql);
  void start_messages(Server& server, InternalQuery kind, std::string_view messages);
  // For a server with no outstanding response. Anything but an asynchronous message closes it.
  size_t idle_responses(Server& server, std::string_view in);
  // Reads the responses to an internal query. Most errors close the server.
  size_t responses(Server& server, std::string_view in);

 private:
  void finished(Server& server);
  void failed(Server& server, std::string_view error_body);
  bool survives_error(Server& server, std::string_view message);
};

}  // namespace pgdba::pool
