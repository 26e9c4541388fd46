// The pooling core of one worker: sessions, pools and who may use which server when.
//
// A machine without I/O. Events come in as calls (bytes, connections made and lost, a tick), effects go out through Host in
// the order in which they must happen. Between two calls no decision is pending: what can be lent is lent.
//
// Invariants: a server is lent to one client at a time and returns to its pool only when it owes nothing and is outside a
// transaction; no byte of a client is lost, doubled or given to another one; only recovery.h sends a request
// again to another server; a server of an older term than the newest known is never lent. While a server that no cluster moves has let
// nobody in, one connection at a time knocks there; who waits hears of its refusal unless another server will be free.
// Once a pool that follows a cluster has lost a server, each of its others answers the check query before it is lent again.
//
// The caller sets now() at the start of each round, hands over events, and ends the round with tidy(), which frees what
// died in it. tick() about three times a second carries out limits in time.
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "pool/catalog/catalog_reader.h"
#include "pool/catalog/function_calls.h"
#include "pool/connections.h"
#include "pool/directory.h"
#include "pool/host.h"
#include "pool/login/login_checks.h"
#include "pool/login/server_kind.h"
#include "pool/prepared/statement_relay.h"
#include "pool/recovery/commit_guard.h"
#include "pool/recovery/orphans.h"
#include "pool/recovery/query_block.h"
#include "pool/recovery/recovery_driver.h"
#include "pool/relay/backend_signals.h"
#include "pool/relay/batch.h"
#include "pool/relay/internal_requests.h"
#include "pool/servers/primary_refusal.h"
#include "pool/servers/replica_reads.h"
#include "pool/servers/server_picker.h"
#include "pool/servers/share.h"
#include "pool/session/sequence_values.h"
#include "pool/session/session_settings.h"
#include "pool/session/session_tracker.h"
#include "wire/pg_frame.h"
#include "wire/pg_startup.h"

namespace pgdba::pool {

// May a server connection be opened? One ledger for all workers, so that limits are exact.
class Ledger {
 public:
  virtual ~Ledger() = default;
  // Of a connection; small, for people see it.
  uint64_t new_id() { return ++last_id_; }
  // Counts one more server of this pool, unless it has `limit` (0: any number) or the database or user has too many.
  enum class Verdict : uint8_t { taken, pool_full, others_full };
  virtual Verdict take_server(const Pool& pool, int limit) = 0;
  virtual void give_server(const Pool& pool) = 0;
  // What the workers know of each other's part of this pool; null: there is only one worker.
  virtual PoolShare* share(const Pool& pool) = 0;
  virtual void drop_share(const Pool& pool) { static_cast<void>(pool); }  // of a pool that had one, and goes
  // The process IDs that clients receive at login. claim_pid() fails for one that is in use.
  virtual bool claim_pid(uint32_t /*pid*/, size_t /*worker*/) { return true; }
  virtual void release_pid(uint32_t /*pid*/) {}
  virtual std::optional<size_t> worker_of(uint32_t /*pid*/) { return std::nullopt; }
  // Of the transactions with DDL in databases of this name. Names can share a counter.
  std::atomic<uint64_t>& ddl_count(std::string_view database) { return ddl_counts_[std::hash<std::string_view>{}(database) % ddl_counts_.size()]; }

  std::atomic<int> orphans{0};  // of all workers (orphans.h)

 private:
  std::array<std::atomic<uint64_t>, 1021> ddl_counts_{};
  std::atomic<uint64_t> last_id_{0};
};

// For which of traces.h a client keeps its server, in words.
std::string pins_text(uint32_t pins);

// Why a connection ends, as its peer reads it.
struct Farewell {
  std::string_view sqlstate = "08P01";
  std::string_view text;
  std::string_view severity = "FATAL";
  std::string_view reason = {};  // for the log, where the peer reads nothing or more
};

inline constexpr Farewell kCommitUnknown{.sqlstate = "08007", .text = "server connection lost: whether the transaction was committed is not known"};

// A client that commits a lost transaction after its error has not noticed that error, and must not go on.
inline constexpr Farewell kCommitAfterLoss{.sqlstate = "08006", .text = "server connection lost: the transaction was rolled back, and cannot be committed"};

inline constexpr const char* kSwitchover = "a switchover";  // as RouteState::why
inline constexpr const char* kPrimaryUnreachable = "this pooler cannot reach the primary";

// Whether servers of a route may be lent. Fixed routes are always open.
struct RouteState {
  bool open = true;
  uint64_t term = 0;        // the number of the leadership known (cluster_state.h); servers of an older one are closed
  Moment fresh_until = 0;   // beyond it this is too old to lend on; 0: does not age
  std::string why;          // closed: what it waits for
  std::string leader = {};     // the member of that leadership
  std::string candidate = {};  // the member that a switchover is to make the next one; empty: there is none
  Moment upgrade_until = 0;    // closed for a major upgrade: until then, no timeout applies to a waiting client
  bool standby = false;        // the leader is a standby leader
  bool rejects = false;        // closed, and clients receive `why` instead of waiting
  bool unreachable = false;    // closed, and clients are sent to another pooler (primary_refusal.h)
};

class Core {
 public:
  // `worker`: this one's number, from 0.
  Core(Host& host, Directory& directory, Ledger& ledger, const Settings& settings, StatementTable::Digest digest, size_t worker = 0);
  ~Core();
  Core(const Core&) = delete;
  Core& operator=(const Core&) = delete;

  void set_now(Moment now) { now_ = now; }
  [[nodiscard]] Moment now() const { return now_; }

  // Clients. A connection begins with accept(); bytes of the login go to the login, then to the relay.
  Client& accept(void* socket);
  // A client of the pooler itself: it has no socket, and is in already.
  Client& open_own(Pool& pool);
  // There is no room for another connection: the one that has taken longest to log in goes. False: all are in.
  bool drop_oldest_login();
  void client_input(Client& client, std::string_view bytes);
  void client_gone(Client& client);
  void tls_ready(Client& client);                                     // after Host::start_tls()
  void secret_found(Client& client, std::optional<Secret> secret);    // after Directory::secret_of() was pending

  // Servers, after Host::connect().
  void server_connected(Server& server);
  void server_input(Server& server, std::string_view bytes);
  void server_lost(Server& server, std::string_view why);
  // For the log, about a server that is not in yet (connect_failures.cpp).
  void log_arrival(Server& server, LogLevel level, std::string text, bool names_it = true);

  // Somebody wants the query of the client with this key to end; `ask_others`: it may be another worker's client.
  void cancel(const wire::CancelKey& key, bool ask_others = true, Client* requester = nullptr);
  // Host::send_cancel() is done, or has failed.
  void cancel_sent(Server& server, bool delivered = true);
  // Host::cancel_at_peer() is done for the requester with this id, or has failed.
  void peer_cancelled(uint64_t requester, bool delivered = true);

  // Host::derive_scram_keys() is done.
  void derived(Conn& for_whom, const Result<wire::ScramKeys>& keys);

  // News of the cluster. Servers of an older term are closed at once, whoever has them; when the route is open, the queues
  // are served.
  void set_route(Route route, RouteState state);
  // Closes the idle servers of this route that are not to be kept; the others as soon as they are free.
  void retire(Route route, const std::function<bool(const Server&)>& keep, std::string_view why);
  [[nodiscard]] const RouteState& route(Route route) const { return routes_[static_cast<size_t>(route)]; }
  [[nodiscard]] bool is_open(Route which) const {
    const RouteState& state = route(which);
    return state.open && (state.fresh_until == 0 || now_ < state.fresh_until);
  }
  struct Load {
    int lent = 0, waiting = 0;
  };
  [[nodiscard]] Load load(Route route, std::vector<const Client*>* in_flight = nullptr) const;  // adds the clients counted in `lent`

  // Between workers. give_away() takes an idle server out of this pool, for another worker; null: there is none. adopt()
  // puts it into this worker's pool of the same name; `welcome` is what that pool knew.
  std::optional<Transfer> give_away(std::string_view database, std::string_view user);
  void adopt(Transfer transfer, Pool& pool);
  // The other worker that was asked has none.
  void refused(Pool& pool);

  // What the shell held for this connection has left.
  void drained(Conn& conn);

  void tick();
  void tidy();

  // The pool for this entry and identity; made when it is new.
  Pool& pool_for(Database& database, const std::string& server_user, const User* user);
  Pool* find_pool(std::string_view database, std::string_view user);  // null: there is none
  [[nodiscard]] const std::vector<std::unique_ptr<Pool>>& pools() const { return pools_; }
  [[nodiscard]] ParameterSpace& parameters() { return parameters_; }
  [[nodiscard]] const Settings& settings() const { return settings_; }

  void close_client(Client& client, const Farewell& farewell);
  void close_server(Server& server, std::string_view why);
  // Closes a server that is still connected, and recovers its client's transaction on another one. False: recovery does not apply to
  // this client, and nothing has happened.
  bool interrupt(Server& server, std::string_view why) { return recoveries_.take_over(server, LossCause::superseded, why); }

  // shutdown.cpp. Nothing is lent while paused. Closes those that wait for a server; all, also those that have one.
  void pause_all(bool paused);
  void close_waiting(const Farewell& farewell);
  void close_all_clients(const Farewell& farewell);
  // A pool that nobody uses: no client, no server, nothing asked of another worker. True: it is gone.
  bool drop_pool(Pool& pool);
  // Closes the server now when nobody has it, else when it comes back.
  void retire(Server& server, std::string_view why);
  // What an administrator may order (admin.cpp). `database` empty: all of them. A paused database lends no server; the ones
  // it has are closed as they are released.
  void pause(std::string_view database);
  bool resume(std::string_view database);  // false: was not paused
  void kill(std::string_view database);    // also closes its clients and servers at once
  void reconnect(std::string_view database);
  void make_way(std::string_view server_database);
  // Closes idle servers whose connection slots another pool needs. Returns how many.
  int give_way(const Crowding& crowding);
  // The configuration has changed: what failed with the old one says nothing any more.
  void forget_failures();
  // From now on its clients keep their servers, or do not; who has names of its own on a server goes on as a session.
  void set_mode(Pool& pool, PoolMode mode);
  // The id as people see it: PgBouncer's has 31 bits.
  static uint64_t shown_id(const Conn& conn) { return conn.id & 0x7fffffff; }
  bool kill_client(uint64_t shown_id);     // false: there is none
  void close_clients(const Database& of, const Farewell& farewell);
  void set_disabled(std::string_view database, bool disabled);  // refuses new clients
  [[nodiscard]] bool paused(std::string_view database) const;   // itself, not because everything is
  [[nodiscard]] bool any_paused_or_disabled() const { return paused_ || !paused_databases_.empty() || !disabled_.empty(); }
  [[nodiscard]] bool disabled(std::string_view database) const { return disabled_.contains(database); }
  struct Remaining {
    int servers = 0;  // all that are there
    int marked = 0;   // to be closed when they are released
  };
  [[nodiscard]] Remaining remaining(std::string_view database) const;
  // Called whenever a server connection has ended; must not call back.
  void watch_servers(std::function<void()> gone) { server_gone_ = std::move(gone); }
  [[nodiscard]] const ClientList& clients() const { return clients_; }

 private:
  friend class BackendSignals;
  friend class CatalogReader;
  friend class CommitGuard;
  friend class FunctionCalls;
  friend class InternalRequests;
  friend class LoginChecks;
  friend class Orphans;
  friend class PrimaryRefusal;
  friend class QueryBlock;
  friend class RecoveryDriver;
  friend class ReplicaReads;
  friend class SequenceValues;
  friend class ServerKind;
  friend class ServerPicker;
  friend class SessionSettings;
  friend class SessionTracker;
  friend class StartupResets;
  friend class StatementRelay;

  // core.cpp
  void free_dead();
  size_t idle_input(Client& client, std::string_view in);
  Farewell farewell_of(const Server& server) const;
  void send(Conn& to, std::string_view bytes);
  void send_error(Client& client, std::string_view severity, std::string_view sqlstate, std::string_view text);
  std::string nonce();
  void want_input(Conn& conn, bool wanted);
  void pace(Conn& source, const Conn& sink);
  static void keep(Conn& conn, std::string& joined, std::string_view bytes, size_t done);

  // cancel.cpp
  void cancel_requested(Client& requester, wire::CancelKey key);
  void cancel_waiting(Client& client);
  void cancel_server(Server& server, Client* requester);
  void send_late_cancels(Server& server);
  void wait_for_cancel(Client& requester);
  void end_cancels(uint64_t server_id);
  void tick_cancels();
  uint64_t new_cancel_key(Client& client);

  // client_startup.cpp
  void read_startup(Client& client, const wire::FirstPacket& packet);

  // client_login.cpp
  size_t client_login_input(Client& client, std::string_view in);
  bool first_packet(Client& client, const wire::FirstPacket& packet, size_t more);
  bool login_begins(Client& client);
  bool ask_for_proof(Client& client);
  void on_password_message(Client& client, std::string_view body);
  void derive(Client& client, std::string_view password);
  [[nodiscard]] bool is_right(const Client& client, std::string_view password, const wire::ScramKeys& keys) const;
  void begin_with_keys(Client& client, const wire::ScramKeys& keys);
  void begin_scram(Client& client, bool may_succeed);
  void wrong_password(Client& client, std::string_view detail);
  void login_proved(Client& client);

  // admission.cpp: what a client is told of the server.
  void admit(Client& client, Pool& pool);
  [[nodiscard]] const std::string* own_value(const ParameterSet& set, std::string_view name) const;
  [[nodiscard]] bool checks_logins(const Pool& pool) const { return settings_.check_logins && tracking_of(pool) != Tracking::off; }
  void welcome_client(Client& client, std::string bytes);
  void say_welcome(Client& client, std::string bytes);
  void new_welcome(Server& server);
  void refresh_welcome(Client& client);
  static void report_hot_standby(Pool& pool, std::string_view value);
  bool expects_primary(const Pool& pool) const { return pool.database->route == Route::primary && !route(Route::primary).standby; }
  void on_untracked(Server& server, std::string_view name, std::string_view value);
  bool fails_fast(const Pool& pool) const;
  void fail_fast(Client& client);

  // connect_failures.cpp: what the log says of servers that are not in yet.
  void log_arrivals_of(Server& server);
  bool is_at_gate(const Server& server, const Failure& failure) const;
  bool is_logged(Pool& pool, const std::string& failure) const;

  // unix_socket.cpp: from TCP to the Unix socket.
  bool go_nearby(Server& server);
  void ask_for_witness(Server& server);
  void witness_answered(Server& server);
  void stay_with_tcp(Server& server, const std::string& why);

  // preconnect.cpp: servers that are in before their member is the primary.
  void expect_candidate(Pool& pool);
  void trade_servers(Pool& pool);
  void keep_servers_ahead(Pool& pool);
  void wait_for_promotion(Server& server);
  enum class Rouse : uint8_t { one, all };
  void rouse_servers(Pool& pool, Rouse which);

  // replication.cpp: connections with a server of their own.
  void admit_replication(Client& client, Pool& pool);
  void open_replication(Pool& pool);
  void replication_accepted(Server& server);

  // server_login.cpp
  size_t server_login_input(Server& server, std::string_view in);
  void on_authentication(Server& server, std::string_view body);
  void no_password(Server& server, const std::string& method, const std::string& why);
  void find_keys(Server& server, const wire::ScramChallenge& challenge);
  void answer_challenge(Server& server, const wire::ScramKeys& keys);
  void logged_in(Server& server);
  void verify(Server& server);
  void verify_answered(Server& server);
  void accepted(Server& server);
  void probe_done(Server& server);
  void connect_query_done(Server& server);
  void new_server(Server& server);
  static bool others_serve(const Pool& pool);
  bool moving(const Pool& pool, const Failure& failure) const;
  void login_failed(Server& server, Failure failure);
  bool makes_room(const Server& server, const Failure& failure);
  size_t credentials_hash(const Pool& pool);
  void forget_outdated_failure(Pool& pool);

  // request_relay.cpp: requests of a client that has a server.
  size_t forward_requests(Client& client, std::string_view in);
  bool begin_requests(Client& client, const Walk& walk, bool starts_here);
  Step take_request(Client& client, Walk& walk);
  Step take_query(Client& client, Walk& walk);
  void pass_named(Client& client, Walk& walk);
  Step take_traced_query(Client& client, Walk& walk, Step step);
  Step take_execute(Client& client, Walk& walk);
  Step take_sync(Client& client, Walk& walk);
  bool suspect_query(Client& client, std::string_view text, Traces traces);
  Step rewrite_named(Client& client, Walk& walk);
  void pass_before(Walk& walk);
  void part_with(Client& client, const Walk& walk, const Farewell& farewell);
  bool names_in_doubt(const Server& server) const;
  bool waits_for_names(Client& client);
  void emit_fakes(Client& client);
  void flush_to_server(Server& server);
  void flush_to_client(Client& client);

  // response_relay.cpp: answers.
  size_t forward_responses(Server& server, std::string_view in);
  enum class Response : uint8_t { shown, hidden, last, incomplete, lost };  // `last`: shown, and the server owes nothing more
  Response take_response(Server& server, Walk& walk);
  Response take_ready(Server& server, Walk& walk);
  Response take_error(Server& server, Walk& walk);
  bool ends_server(Server& server, Walk& walk);
  Response give_up(Server& server, Walk& walk, std::string_view why);
  void emit_due(Server& server, Walk& walk);
  size_t end_transaction(Server& server, std::string_view rest);
  void send_batch(Client& client);
  void send_responses(Client& client, Batch& responses);
  void send_notification(Server& server, std::string_view message);
  void on_error(Server& server, std::string_view body, bool duplicate);
  void on_parameter(Server& server, std::string_view body);
  void on_complete_tag(Server& server, std::string_view body);

  // internal_responses.cpp: responses that no client waits for.
  size_t idle_responses(Server& server, std::string_view in);
  size_t chore_responses(Server& server, std::string_view in);
  bool chore_survives(Server& server, std::string_view message);
  bool ends_server(Server& server, const wire::Message& message);

  [[nodiscard]] Tracking tracking_of(const Pool& pool) const {
    return ServerKind::is_postgresql(pool) ? pool.database->session_tracking.value_or(settings_.session_tracking) : Tracking::off;
  }
  static int pinned_servers(const Pool& pool) { return pool.share != nullptr ? pool.share->pinned.load() : pool.pinned; }

  // assignment.cpp: who gets which server.
  void request_server(Client& client, std::string_view input);
  static bool is_for_readers(const Pool& pool) { return pool.database->route == Route::replica || pool.database->route == Route::any; }
  bool may_lend(const Pool& pool) const { return !pool.paused && !paused_ && !held(pool); }
  bool lend(Pool& pool, Client& client);
  static void note_loss(Pool& pool);
  static uint32_t losses_of(const Pool& pool) { return pool.share != nullptr ? pool.share->losses.load() : pool.losses; }
  void link(Server& server, Client& client);
  void unlink(Server& server);
  void resume(Client& client);
  void wait_again(Client& client);
  void release(Server& server);
  void let_go(Server& server);
  void now_free(Server& server);
  void serve_queue(Pool& pool);
  void open_servers(Pool& pool, bool may_ask = true);
  void launch_for_queue(Pool& pool, bool may_ask);
  void open_reserve(Pool& pool, int size);
  // Nobody is known to whom this route leads, or what is known is too old.
  bool held(const Pool& pool) const {
    const RouteState& state = route(pool.database->route);
    return !state.open || (state.fresh_until != 0 && now_ >= state.fresh_until && settings_.rules.fresh_view_only);
  }
  bool session_waits(Client& client, std::string_view in);
  void resume_sessions(Pool& pool);
  bool too_early(const Pool& pool) const;
  enum class Evict : uint8_t { no, others, ours_too };
  Ledger::Verdict launch(Pool& pool, int limit, Evict evict, Client* dedicated = nullptr);
  Server& add_server(Pool& pool);
  bool evict_for(const Pool& pool);
  void move(Server& server, ServerState state, ServerList& list);
  int configured_size(const Pool& pool) const;
  int pool_size(const Pool& pool) const;  // including the servers of pinned clients
  int reserve_size(const Pool& pool) const;
  int min_size(const Pool& pool) const;

  // internal_queries.cpp
  void start_chore(Server& server, Chore chore, std::string_view sql);
  void send_chore(Server& server, Chore chore, std::string_view messages);
  void chore_done(Server& server);
  void chore_failed(Server& server, std::string_view error_body);

  // worker_sharing.cpp
  void publish(Pool& pool) {
    if (pool.share == nullptr) return;
    const bool waits = !pool.waiting.empty() || !pool.newcomers.empty() || pool.shown.waiting;
    if (waits || pool.shown.idle != (!pool.idle.empty() && may_lend(pool))) publish_change(pool);
  }
  void publish_change(Pool& pool);
  bool hand_over(Pool& pool);
  bool ask_others(Pool& pool);
  Transfer take_out(Server& server);

  // admin.cpp
  void let_go(Pool& pool, std::string_view why);

  // maintenance.cpp
  void tick_pool(Pool& pool);
  void tick_lent(Pool& pool);
  void tick_clients();
  void tick_queues(Pool& pool);
  bool timed_out(const Pool* pool, Moment since, Micros limit) const;
  void tick_servers(Pool& pool);

  Host& host_;
  Directory& directory_;
  Ledger& ledger_;
  const Settings& settings_;
  StatementRelay statement_relay_;
  ParameterSpace parameters_;
  CommitGuard guard_;
  QueryBlock query_block_{*this};
  RecoveryDriver recoveries_{*this};
  LoginChecks login_checks_{*this};
  BackendSignals signals_{*this};
  ReplicaReads replica_reads_{*this};
  ServerPicker picker_{*this};
  StartupResets startup_resets_{*this};
  InternalRequests internal_{*this};
  SequenceValues sequences_{*this};
  SessionSettings session_settings_{*this};
  SessionTracker tracker_{*this};
  CatalogReader catalog_reader_{*this};
  FunctionCalls calls_{*this};
  ServerKind server_kind_{*this};
  Orphans orphans_{*this};
  PrimaryRefusal refusal_{*this};
  std::vector<std::unique_ptr<Pool>> pools_;
  ClientList clients_;
  std::unordered_map<uint64_t, Client*> keys_;  // of clients that may be cancelled
  ClientQueue logins_;     // who has not logged in yet, oldest first
  ClientQueue cancelers_;  // who asked for a cancel that has not ended
  Batch batch_;    // towards the server or client at hand
  Batch answers_;  // made-up answers to the client whose requests are at hand
  std::array<RouteState, 4> routes_;
  bool paused_ = false;
  std::set<std::string, std::less<>> paused_databases_, disabled_;
  std::function<void()> server_gone_;
  Moment now_ = 0;
  Moment swept_at_ = 0;
  Moment timeouts_from_ = 0;  // the last tick during a major upgrade
  const size_t worker_;
  std::vector<Conn*> dead_;
};

}  // namespace pgdba::pool
