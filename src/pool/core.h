// The pooling core of one worker: a state machine without I/O. Events arrive as calls, and effects leave through Host in the order in which
// they must happen. Core only owns the components (component.h), connects them, and passes each event to one of them, whose header
// describes the function.
//
// Invariants: between two calls no decision is pending, so every server that can be assigned is assigned. No byte of a client is lost,
// duplicated or delivered to another client. Only recovery.h sends a request again to another server.
//
// The caller sets the time at the start of each round, delivers events, and ends the round with tidy(), which frees the connections that were
// closed in it. It calls tick() about three times per second.
#pragma once

#include "pool/components.h"

namespace pgdba::pool {

class Core {
 public:
  using Load = Routing::Load;
  using Remaining = Admin::Remaining;

  // `worker`: the number of this worker, from 0.
  Core(Host& host, Directory& directory, Ledger& ledger, const Settings& settings, StatementTable::Digest digest, size_t worker = 0);
  ~Core();
  Core(const Core&) = delete;
  Core& operator=(const Core&) = delete;

  void set_now(TimePoint now) { state_.now = now; }
  [[nodiscard]] TimePoint now() const { return state_.now; }
  void tick() { maintenance_.tick(); }
  void tidy();

  // Clients.
  Client& accept(void* socket) { return client_auth_.accept(socket); }
  Client& open_own(Pool& pool) { return client_auth_.open_own(pool); }
  bool drop_oldest_login() { return client_auth_.drop_oldest_login(); }
  void tls_ready(Client& client) { client_auth_.tls_ready(client); }
  void secret_found(Client& client, std::optional<Secret> secret) { client_auth_.secret_found(client, std::move(secret)); }
  void client_input(Client& client, std::string_view bytes) { dispatcher_.client_input(client, bytes); }
  void client_gone(Client& client) { closer_.client_gone(client); }
  void close_client(Client& client, const CloseReason& reason) { closer_.close_client(client, reason); }

  // Servers, after Host::connect().
  void server_connected(Server& server) { server_auth_.server_connected(server); }
  void server_input(Server& server, std::string_view bytes) { dispatcher_.server_input(server, bytes); }
  void server_lost(Server& server, std::string_view why) { closer_.server_lost(server, why); }
  void close_server(Server& server, std::string_view why) { closer_.close_server(server, why); }
  void retire(Server& server, std::string_view why) { closer_.retire(server, why); }
  bool interrupt(Server& server, std::string_view why) { return recoveries_.take_over(server, LossCause::superseded, why); }
  void log_attempt(Server& server, LogLevel level, std::string text, bool names_it = true) { failures_.log_attempt(server, level, std::move(text), names_it); }

  // Both.
  void drained(Conn& conn) { dispatcher_.drained(conn); }
  void derived(Conn& for_whom, const Result<wire::ScramKeys>& keys);  // after Host::derive_scram_keys()

  // Cancel requests.
  void cancel(const wire::CancelKey& key, bool ask_others = true, Client* requester = nullptr) { cancels_.cancel(key, ask_others, requester); }
  void cancel_sent(Server& server, bool delivered = true) { cancels_.cancel_sent(server, delivered); }
  void peer_cancelled(uint64_t requester, bool delivered = true) { cancels_.peer_cancelled(requester, delivered); }

  // The cluster.
  void set_route(Route route, RouteState state) { routing_.set_route(route, std::move(state)); }
  void retire(Route route, const std::function<bool(const Server&)>& keep, std::string_view why) { routing_.retire(route, keep, why); }
  [[nodiscard]] Load load(Route route, std::vector<const Client*>* in_flight = nullptr) const { return routing_.load(route, in_flight); }
  [[nodiscard]] const RouteState& route(Route route) const { return environment_.route(route); }
  [[nodiscard]] bool is_open(Route which) const { return route(which).open && (route(which).fresh_until == 0 || now() < route(which).fresh_until); }

  // Other workers.
  std::optional<Transfer> give_away(std::string_view database, std::string_view user) { return sharing_.give_away(database, user); }
  void adopt(Transfer transfer, Pool& pool) { sharing_.adopt(std::move(transfer), pool); }
  void refused(Pool& pool) { sharing_.refused(pool); }
  void make_way(std::string_view server_database) { connector_.make_way(server_database); }
  int give_way(const Crowding& crowding) { return connector_.give_way(crowding); }
  void run(const WorkerTask& task) { task({signals_, replica_reads_}); }

  // Pools.
  Pool& pool_for(Database& database, const std::string& server_user, const User* user) { return registry_.pool_for(database, server_user, user); }
  Pool* find_pool(std::string_view database, std::string_view user) { return registry_.find_pool(database, user); }
  [[nodiscard]] const std::vector<std::unique_ptr<Pool>>& pools() const { return registry_.pools(); }
  [[nodiscard]] const ClientList& clients() const { return registry_.clients(); }
  [[nodiscard]] ParameterSpace& parameters() { return parameters_; }
  [[nodiscard]] const Settings& settings() const { return environment_.settings(); }
  // `closed` is called whenever a server connection has closed. It must not call the core.
  void watch_servers(std::function<void()> closed) { registry_.watch_servers(std::move(closed)); }

  // Administration.
  void pause(std::string_view database) { admin_.pause(database); }
  bool resume(std::string_view database) { return admin_.resume(database); }
  void kill(std::string_view database) { admin_.kill(database); }
  void reconnect(std::string_view database) { admin_.reconnect(database); }
  void set_disabled(std::string_view database, bool disabled) { admin_.set_disabled(database, disabled); }
  bool kill_client(uint64_t id) { return admin_.kill_client(id); }
  void forget_failures() { admin_.forget_failures(); }
  void set_mode(Pool& pool, PoolMode mode) { admin_.set_mode(pool, mode); }
  bool drop_pool(Pool& pool) { return admin_.drop_pool(pool); }
  void pause_all(bool paused) { admin_.pause_all(paused); }
  void close_clients(const Database& of, const CloseReason& reason) { admin_.close_clients(of, reason); }
  void close_waiting(const CloseReason& reason) { admin_.close_waiting(reason); }
  void close_all_clients(const CloseReason& reason) { admin_.close_all_clients(reason); }
  [[nodiscard]] Remaining remaining(std::string_view database) const { return admin_.remaining(database); }
  [[nodiscard]] bool paused(std::string_view database) const { return state_.is_paused(database); }
  [[nodiscard]] bool disabled(std::string_view database) const { return state_.disabled_databases.contains(database); }
  [[nodiscard]] bool any_paused_or_disabled() const { return state_.paused || !state_.paused_databases.empty() || !state_.disabled_databases.empty(); }

 private:
  WorkerState state_;
  ParameterSpace parameters_;
  Environment environment_;
  StatementTable::Digest digest_;
  Batch batch_;

  // Each component receives the components that its declaration lists, in that order.
  Registry registry_{environment_};
  Closer closer_{environment_, assignment_, signals_, cancels_, failures_, connector_, login_checks_, orphans_, preconnector_, recoveries_, registry_,
                 replica_reads_, picker_, tracker_, sharing_};
  Admin admin_{environment_, assignment_, closer_, connector_, registry_, sharing_, state_};
  Maintenance maintenance_{environment_, assignment_, cancels_, catalog_reader_, closer_, guard_, failures_, connector_, login_checks_, orphans_, refusal_,
                           registry_, statement_relay_, sharing_};
  // servers/
  Assignment assignment_{environment_, admission_, catalog_reader_, closer_, failures_, connector_, queries_, login_checks_, preconnector_, recoveries_,
                         replica_reads_, requests_, picker_, session_settings_, sharing_};
  Connector connector_{environment_, closer_, failures_, registry_, replication_, picker_, sharing_};
  Routing routing_{environment_, admission_, assignment_, closer_, connector_, preconnector_, recoveries_, registry_, replica_reads_, state_};
  Preconnector preconnector_{environment_, closer_, connector_, queries_, verifier_};
  WorkerSharing sharing_{environment_, assignment_, catalog_reader_, closer_, connector_, login_checks_, registry_, picker_};
  PrimaryRefusal refusal_{environment_, closer_, recoveries_, registry_};
  ReplicaReads replica_reads_{environment_, assignment_, closer_, queries_};
  ServerPicker picker_{environment_, assignment_, closer_, failures_, connector_};
  // login/
  ClientAuthenticator client_auth_{environment_, admission_, cancels_, closer_, dispatcher_, refusal_, registry_};
  Admission admission_{environment_, cancels_, closer_, failures_, connector_, dispatcher_, login_checks_, replication_, sharing_};
  ServerAuthenticator server_auth_{environment_, failures_, verifier_};
  ServerVerifier verifier_{environment_, admission_, assignment_, failures_, connector_, queries_, login_checks_, preconnector_, replication_, server_kind_,
                           tracker_, unix_socket_};
  ConnectFailures failures_{environment_, closer_, connector_, login_checks_, replica_reads_, server_kind_, unix_socket_};
  UnixSocketSwitch unix_socket_{environment_, closer_, queries_, verifier_};
  Replication replication_{environment_, admission_, failures_, connector_};
  LoginChecks login_checks_{environment_, admission_, assignment_, catalog_reader_, closer_, failures_, queries_, verifier_, session_settings_, sharing_};
  ServerKind server_kind_{environment_, closer_, failures_, queries_};
  // relay/
  Dispatcher dispatcher_{environment_, assignment_, client_auth_, closer_, queries_, orphans_, recoveries_, requests_, responses_, server_auth_,
                         session_settings_};
  RequestRelay requests_{environment_, signals_, batch_, closer_, guard_, internal_, query_block_, output_, routing_, sequences_, session_settings_, tracker_,
                         startup_resets_, statement_relay_};
  ResponseRelay responses_{environment_, admission_, assignment_, batch_, closer_, guard_, dispatcher_, calls_, queries_, query_block_, recoveries_, output_,
                           session_settings_, tracker_, statement_relay_};
  RelayOutput output_{environment_, batch_, guard_};
  InternalQueries queries_{environment_, assignment_, catalog_reader_, closer_, failures_, login_checks_, recoveries_, output_, replica_reads_, responses_,
                           server_kind_, verifier_, session_settings_, tracker_, unix_socket_};
  CancelRequests cancels_{environment_, assignment_, closer_, dispatcher_, recoveries_, sharing_};
  BackendSignals signals_{environment_, assignment_, connector_, dispatcher_, registry_, tracker_, sharing_};
  InternalRequests internal_{environment_, batch_, output_};
  // session/
  SequenceValues sequences_{environment_, calls_, internal_};
  SessionSettings session_settings_{environment_, batch_, cancels_, closer_, queries_, internal_, recoveries_, output_, responses_};
  SessionTracker tracker_{environment_, assignment_, catalog_reader_, connector_, dispatcher_, calls_, queries_, replica_reads_, sequences_, verifier_};
  StartupResets startup_resets_{environment_, batch_, internal_, requests_};
  // prepared/
  StatementRelay statement_relay_{{environment_, signals_, batch_, internal_, output_, requests_, sequences_, tracker_, startup_resets_}, digest_};
  // catalog/
  CatalogReader catalog_reader_{environment_, assignment_, closer_, guard_, queries_, registry_, tracker_, sharing_};
  FunctionCalls calls_{environment_, catalog_reader_};
  // recovery/
  CommitGuard guard_{{environment_, batch_, closer_, internal_, query_block_, output_, requests_}, digest_};
  Orphans orphans_{environment_, assignment_, connector_, registry_, sharing_};
  QueryBlock query_block_{environment_, batch_, guard_, output_, responses_};
  RecoveryDriver recoveries_{environment_, assignment_, closer_, guard_, dispatcher_, queries_, tracker_, statement_relay_, sharing_};
};

}  // namespace pgdba::pool
