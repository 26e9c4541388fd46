// All components of one worker, and their connections. Only core.cpp includes this file.
#pragma once

#include "pool/admin.h"
#include "pool/catalog/catalog_reader.h"
#include "pool/catalog/function_calls.h"
#include "pool/closer.h"
#include "pool/login/admission.h"
#include "pool/login/client_login.h"
#include "pool/login/connect_failures.h"
#include "pool/login/login_checks.h"
#include "pool/login/replication.h"
#include "pool/login/server_kind.h"
#include "pool/login/server_login.h"
#include "pool/login/server_verifier.h"
#include "pool/login/unix_socket.h"
#include "pool/maintenance.h"
#include "pool/prepared/statement_relay.h"
#include "pool/recovery/commit_confirmer.h"
#include "pool/recovery/commit_guard.h"
#include "pool/recovery/orphans.h"
#include "pool/recovery/query_block.h"
#include "pool/recovery/recovery_driver.h"
#include "pool/registry.h"
#include "pool/relay/backend_signals.h"
#include "pool/relay/batch.h"
#include "pool/relay/cancel.h"
#include "pool/relay/canceled_commits.h"
#include "pool/relay/dispatcher.h"
#include "pool/relay/internal_queries.h"
#include "pool/relay/internal_requests.h"
#include "pool/relay/output.h"
#include "pool/relay/request_relay.h"
#include "pool/relay/response_relay.h"
#include "pool/servers/assignment.h"
#include "pool/servers/connection_slots.h"
#include "pool/servers/connector.h"
#include "pool/servers/preconnect.h"
#include "pool/servers/primary_refusal.h"
#include "pool/servers/replica_reads.h"
#include "pool/servers/routing.h"
#include "pool/servers/server_picker.h"
#include "pool/servers/worker_sharing.h"
#include "pool/session/sequence_values.h"
#include "pool/session/session_reset.h"
#include "pool/session/session_settings.h"
#include "pool/session/session_tracker.h"
#include "pool/session/startup_resets.h"

namespace pgdba::pool {

struct Components {
  const Environment& environment;
  WorkerState& state;
  StatementTable::Digest digest;
  Batch batch{};

  // Each component receives the components that its declaration lists, in that order.
  Registry registry{environment};
  Closer closer{environment,  assignment, signals,  cancels,       failures, connector, login_checks, orphans,
                preconnector, recoveries, registry, replica_reads, picker,   tracker,   sharing};
  Admin admin{environment, assignment, closer, connector, recoveries, registry, sharing, state};
  Maintenance maintenance{environment, assignment, cancels,         catalog_reader, closer,
                          guard,       failures,   connector,       login_checks,   orphans,
                          refusal,     registry,   statement_relay, sharing,        slots};
  // servers/
  Assignment assignment{environment, admission, catalog_reader, closer,           confirmer,  failures,
                        connector,   queries,   login_checks,   preconnector,     recoveries, replica_reads,
                        requests,    picker,    session_reset,  session_settings, sharing};
  Connector connector{environment, closer, failures, registry, replication, picker, sharing, slots};
  ConnectionSlots slots{environment, closer, connector, registry};
  Routing routing{environment,  admission,  assignment, closer,        connector,
                  preconnector, recoveries, registry,   replica_reads, state};
  Preconnector preconnector{environment, closer, connector, queries, verifier, slots};
  WorkerSharing sharing{environment, assignment, closer, connector, login_checks, registry, picker, slots};
  PrimaryRefusal refusal{environment, closer, recoveries, registry};
  ReplicaReads replica_reads{environment, assignment, closer, queries};
  ServerPicker picker{environment, assignment, closer, failures, connector};
  // login/
  ClientAuthenticator client_auth{environment, admission, cancels, closer, dispatcher, refusal, registry};
  Admission admission{environment, cancels,      closer,      failures, connector,
                      dispatcher,  login_checks, replication, sharing};
  ServerAuthenticator server_auth{environment, failures, verifier};
  ServerVerifier verifier{environment,  admission,   assignment,  failures, connector,   queries, login_checks,
                          preconnector, replication, server_kind, tracker,  unix_socket, slots};
  ConnectFailures failures{environment, closer, connector, login_checks, replica_reads, server_kind, unix_socket};
  UnixSocketSwitch unix_socket{environment, closer, queries, verifier};
  Replication replication{environment, admission, failures, connector};
  LoginChecks login_checks{environment, admission, assignment, catalog_reader,   closer,
                           failures,    queries,   verifier,   session_settings, sharing};
  ServerKind server_kind{environment, closer, failures, queries};
  // relay/
  Dispatcher dispatcher{environment, assignment, canceled_commits, client_auth, closer,      queries,
                        orphans,     recoveries, requests,         responses,   server_auth, session_settings};
  RequestRelay requests{environment, signals, batch,     closer,        guard,   internal,       query_block,
                        output,      routing, sequences, session_reset, tracker, startup_resets, statement_relay};
  ResponseRelay responses{environment,      admission, assignment,     batch,       closer,     guard,
                          dispatcher,       calls,     queries,        query_block, recoveries, output,
                          session_settings, tracker,   statement_relay};
  RelayOutput output{environment, batch, guard};
  InternalQueries queries{environment,  assignment,    catalog_reader,   closer,        confirmer,  failures,
                          login_checks, recoveries,    output,           replica_reads, responses,  server_kind,
                          verifier,     session_reset, session_settings, tracker,       unix_socket};
  CancelRequests cancels{environment, assignment, closer, dispatcher, recoveries, sharing};
  CanceledCommits canceled_commits{environment, confirmer, responses};
  BackendSignals signals{environment, assignment, connector, dispatcher, registry, tracker, sharing};
  InternalRequests internal{environment, batch, output};
  // session/
  SequenceValues sequences{environment, calls, internal};
  SessionReset session_reset{environment, assignment, batch,      catalog_reader,
                             closer,      queries,    recoveries, statement_relay};
  SessionSettings session_settings{environment, batch,  cancels,   closer,       queries,
                                   recoveries,  output, responses, session_reset};
  SessionTracker tracker{environment, assignment, catalog_reader, closer,    connector, dispatcher,
                         calls,       queries,    replica_reads,  sequences, verifier};
  StartupResets startup_resets{environment, batch, internal, requests};
  // prepared/
  StatementRelay statement_relay{
      {environment, signals, batch, internal, output, requests, sequences, tracker, startup_resets}, digest};
  // catalog/
  CatalogReader catalog_reader{environment, assignment, closer, guard, queries, tracker, sharing};
  FunctionCalls calls{environment, catalog_reader};
  // recovery/
  CommitGuard guard{{environment, batch, closer, internal, query_block, output, requests}, digest};
  CommitConfirmer confirmer{environment, assignment, closer, connector, dispatcher, queries};
  Orphans orphans{environment, assignment, connector, registry, sharing};
  QueryBlock query_block{environment, batch, guard, output, responses};
  RecoveryDriver recoveries{environment, assignment, closer,          guard,   dispatcher,
                            queries,     tracker,    statement_relay, sharing, connector};
};

}  // namespace pgdba::pool
