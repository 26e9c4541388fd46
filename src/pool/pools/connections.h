// Clients, servers and pools, composed of the state that each concern keeps for them.
//
// Invariants: a server is in exactly one list of its pool: idle, assigned (to exactly one client), busy (with an internal query), or arriving.
// `client.server` and `server.client` point at each other or are both null. An idle client holds no buffer.
#pragma once

#include "pool/pools/cancel_overlap.h"
#include "pool/pools/login_query.h"
#include "pool/pools/observer.h"
#include "pool/pools/read_state.h"
#include "pool/pools/reservation.h"
#include "pool/pools/withheld_changes.h"
#include "pool/recovery/commit_guard.h"
#include "pool/sql/change_functions.h"
#include "wire/scram_client.h"

namespace pgdba::pool {

class Ledger;
struct ClientLogin;

// SCRAM keys with what they are for.
struct KnownKeys {
  wire::ScramChallenge challenge;
  wire::ScramKeys keys;
};

enum class ClientState : uint8_t {
  login,         // up to the end of authentication
  welcome,       // may come in, and waits until the pool knows what a server says at login
  idle,          // no server
  waiting,       // in its pool's queue
  active,        // has a server
  console,       // speaks to the pooler itself
};

enum class ServerState : uint8_t { connecting, login, idle, busy, active };

// Where a client of a role=replica or role=any entry reads (replica_reads.h).
struct Reader {
  enum class Step : uint8_t { none, measure, compare };  // of a move: the primary's position, then the replica's
  std::string member;  // has all that it has read; empty: it has read nothing
  std::string wanted;  // for its next transaction; empty: any
  std::string chosen;  // by ReadGate; empty: it has no preference
  Step step = Step::none;
  Lsn position;
  TimePoint asked_at = 0, next_move = 0;
};

struct ReadMembers {
  std::vector<std::string> preferred;  // for new readers
  std::vector<std::string> tolerated;  // for those that are there already
  std::string leader;
};

struct Readers {
  ReadMembers members;
  bool known = false;  // `members` is current
  size_t next = 0;
  TimePoint uses_leader_until = 0;  // in place of a replica that is behind
  std::map<std::string, Pool*, std::less<>> pools;  // of Route::primary: those of the replicas, as far as they have been looked up
  std::map<std::string, TimePoint> failed_at;  // of the last attempt to connect, by member
};

// Tells a role from a later one of the same name. OIDs are comparable only within one database cluster.
struct RoleIdentity {
  uint32_t oid = 0;  // 0: not known
  uint32_t cluster = 0;
  [[nodiscard]] bool contradicts(const RoleIdentity& other) const {
    return oid != other.oid && oid != 0 && other.oid != 0 && cluster == other.cluster;
  }
};

struct Client : Frontend {
  Client();
  ~Client();

  ClientState state = ClientState::login;
  bool physical = false;           // a replication connection that is not bound to a database
  bool notified = false;           // has received the notice that it waits
  bool owns_pid = false;           // the ledger knows its process ID
  bool counted = false;            // in the directory's numbers
  bool has_pin_slot = false;       // pins.h
  bool sets_temp_buffers = false;  // in its next message
  bool passes_text = false;        // Conn::pass is the rest of a Query or Parse
  ChangeFunctionScanner change_functions;
  Pool* pool = nullptr;
  Server* server = nullptr;
  const User* user = nullptr;  // of the login; its limits
  std::string user_name;
  RoleIdentity role;
  Session session;
  ClientNames statements;
  RecoveryState recovery;
  ClientRead read;
  std::unique_ptr<Reader> reader;
  std::unique_ptr<ClientLogin> login;  // null after the login
  uint64_t last_server = 0;            // its id
  uint64_t cancel_key = 0;             // as its BackendKeyData says
  TimePoint request_at = 0;            // since when it waits, or its query runs
  TimePoint transaction_at = 0;
  TimePoint input_at = 0;
  Hook all;  // in Registry::clients()
};

// A log line about a server that has not joined its pool yet.
struct ArrivalLine {
  LogLevel level = LogLevel::info;
  bool names_it = true;  // begins with which connection it is
  std::string text;
};

// Of a server that has not joined its pool yet.
struct Arrival {
  std::vector<std::optional<std::string>> row;  // what `verify` has answered
  std::vector<ArrivalLine> lines;               // not logged yet (log_attempt())
  TimePoint since = 0;                          // of its attempt, or of its member's leadership if it was preconnected
  bool preconnected = false;                    // goes to the candidate of a switchover, which does not lead yet (preconnect.cpp)
  bool early = false;                           // has logged in, and waits for the end of a promotion
  bool failed_as_before = false;                // nothing new about it: the log stays as it is
  std::optional<ServerCapacity> capacity;       // nothing: it cannot be read
  uint32_t tcp_pid = 0;                         // of its session over TCP (unix_socket.cpp)
  uint16_t tcp_port = 0;                        // 0: this is its first connection
};

// Of a server whose client has left (orphans.h).
struct Orphan {
  std::string commit;
  size_t output = 0;
  int notices = 0;
};

struct ServerLogin {
  std::optional<wire::ScramClient> scram;
  wire::ScramChallenge challenge;
  std::optional<KnownKeys> keys;  // from which the response was computed
  bool authenticated = false;
  bool checked = false, identified = false;  // it has been sent a check, or SELECT 1 (server_kind.h)
  bool reads_date_style = false;  // see LoginChecks::learn_date_style()
  std::vector<std::pair<std::string, std::string>> welcome;
};

struct Server : Backend {
  void join(Pool* to);  // null: it leaves its worker
  void attach(Client& to) {
    to.server = this;
    frontend = client = &to;
    session.attach(to.session);
    statements.attach(to.statements);
    guard.attach(to.recovery);
  }
  void detach() {
    if (client != nullptr) client->server = nullptr;
    frontend = client = nullptr;
    if (reads_changes) [[unlikely]] end_reading_changes();
  }
  // To the front of that list, so that the server that was used last is used next.
  void move_to(ServerState next);
  // After one of its parts has sent an internal query.
  void query_started() {
    if (client == nullptr) move_to(ServerState::busy);
  }
  void start_query(InternalQuery kind, std::string_view sql) {
    send_query(kind, sql);
    query_started();
  }
  void end_reading_changes() {
    reads_changes = false;
    standby_watch.unlink();
  }
  void retire(std::string_view why);  // closes it now, or when it is released

  CatalogReader catalog{*this};
  ServerSession session{*this, catalog};
  StatementRelay statements{*this, session};
  CommitGuard guard{*this, session, statements};
  Reservation reservation;

  ServerState state = ServerState::connecting;
  Pool* pool = nullptr;
  Client* client = nullptr;
  TimePoint since = 0;            // in this state
  TimePoint logged_in_at = 0;
  TimePoint idle_since = 0;       // when it was last idle
  TimePoint copied_at = 0;        // data of a COPY last passed, in either direction; query_timeout counts from there
  uint32_t losses = 0;            // its pool's, when it was connected or checked last
  bool ended_session = false;     // server_reset_query is due
  bool outdated = false;          // a new session of its role would begin differently
  bool exports_snapshot = false;  // its transaction has called pg_export_snapshot()
  bool replication = false;       // for one client only, with which it ends
  bool beyond_limits = false;     // opened by CommitConfirmer or Observers; the ledger does not count it
  bool being_canceled = false;    // a cancel request for it is on its way: it is not reused
  bool cancel_again = false;      // another one came meanwhile
  CancelOverlap overlap;
  ConfirmationWait confirmation_wait;
  std::unique_ptr<ConfirmationQuery> confirmation;  // with InternalQuery::confirmation
  std::unique_ptr<LoginQuery> login_query;          // with InternalQuery::login
  LoginStatement login_statement;
  std::unique_ptr<ServerLogin> login;
  std::unique_ptr<Orphan> orphan;
  std::unique_ptr<WithheldChanges> changes;
  std::unique_ptr<Observer> observer;
  uint64_t received = 0;  // bytes
  std::unique_ptr<Slot> slot;  // null: no limit applies (connection_slots.h)
  Arrival arrival;
  RoleIdentity role;
  uint64_t term = 0;       // the number of the leadership it was connected under; 0 where there is no cluster
  uint64_t config = 0;     // the shell's: by which reading of the configuration it was connected
  std::string member;      // of the cluster; empty where there is none
  Hook recall;             // in the list of Admin
  Hook confirmation_list;  // in a list of CommitConfirmer
  Hook standby_watch;      // in a list of StandbyWatch
};

using ClientQueue = boost::intrusive::list<Client, boost::intrusive::constant_time_size<false>>;
using ServerList = boost::intrusive::list<Server, boost::intrusive::constant_time_size<false>>;
using ClientList = ListBy<Client, &Client::all>;

// What became of the clients that lost their server while transaction recovery was on. Each loss counts once.
struct RecoveryCounters {
  uint64_t committed = 0;     // the commit was confirmed
  uint64_t retried = 0;       // run again before the client had seen a result
  uint64_t replayed = 0;      // run again with identical results
  uint64_t restored = 0;      // no transaction was open, and the session continues
  uint64_t aborted = 0;       // rolled back on a connection that stays open (40001)
  uint64_t unknown = 0;       // disconnected with an unknown outcome (08007)
  uint64_t disconnected = 0;  // disconnected with another error
};

struct Failure {
  std::string text;
  std::string sqlstate;
  TimePoint at = 0;
  bool from_server = false;  // PostgreSQL said so, in an ErrorResponse
  bool transient = false;    // idle servers are making room
  size_t credentials = 0;    // a hash of the credentials that were rejected; 0: the reason is another one
  bool of_replica = false;   // it may not have replayed a new database or password yet, so the primary decides
  TimePoint hba_since = 0;   // pg_hba.conf of a leader that may admit clients has rejected each attempt since then
};

struct LoggedFailure {
  std::string text;  // where and why
  TimePoint at = 0;
};

// What the clients of a pool begin with.
struct Welcome {
  std::vector<std::pair<std::string, std::string>> reported;  // ParameterStatus of the newest server
  Parameters defaults;                                        // the tracked ones among them
  std::string told;                                           // made of it for the last client; good for all with the same parameters
  Parameters told_to;                                         // those; null: none
  std::map<std::pair<size_t, std::string>, std::string> spellings;  // PostgreSQL's, by tracked parameter and startup value
  bool known = false;
  uint32_t version = 0;                                       // grows when a server says something else than those before
};

// What a pool's share says of this worker.
struct Published {
  bool idle = false, waiting = false;
  TimePoint oldest = 0;
};

// Times that govern when a pool opens, closes and cleans its servers.
struct PoolTimes {
  TimePoint lifetime_ended_at = 0;
  TimePoint makes_way_until = 0;    // no server is opened until a client needs one
  TimePoint reconnected_at = 0;     // older servers are not assigned
  TimePoint crowded_at = 0;         // PostgreSQL began to refuse its connections as too many; 0: it does not
  TimePoint full_until = 0;         // no server can be opened
  TimePoint tcp_until = 0;          // a Unix socket has failed
};

// Servers of one database entry under one identity.
struct Pool : PoolBase {
  Ledger* ledger = nullptr;
  StatementTable* statements = nullptr;
  const User* user_settings = nullptr;
  ClientQueue waiting;           // first come, first served
  ClientQueue logins;            // wait for the pool's first server or for the login checks
  ClientQueue replicas;          // replication connections that have no server yet
  ClientQueue sessions;          // have a server, and begin nothing new on it while the primary moves
  ServerList idle, assigned, busy, arriving;
  int servers = 0;               // in all four lists
  int connecting = 0;            // of these, in `arriving`
  int clients = 0;
  int orphans = 0;
  int observers = 0;
  Welcome welcome;
  KnownDefaults defaults;
  ConfiguredDateStyle date_style;
  Readers readers;
  PoolReads reads;
  PoolSessions session;
  PoolCatalog catalog;
  std::optional<Failure> failure;  // of the last attempt to connect, when it failed
  std::vector<LoggedFailure> logged_failures;  // of the last seconds
  std::map<std::string, TimePoint> gated_since;  // by address: pg_hba.conf has rejected each login there
  std::optional<KnownKeys> keys;  // with which the last login worked
  Published shown;
  std::unique_ptr<SlotRequest> slot_request;  // null: it does not wait for a slot (connection_slots.h)
  bool asked = false;            // another worker, for a server; it has not answered
  int pinned = 0;                // servers that a client keeps, of this worker
  int to_trade = 0;              // idle servers that may still make room for one at the candidate of a switchover
  uint32_t losses = 0;           // grows when a server of a cluster ends by itself
  int traded = 0;                // idle servers that have made room, and whose replacements have not been opened
  PoolTimes times;
  RecoveryCounters recoveries;
};

inline void Server::move_to(ServerState next) {
  if (closing()) return;
  unlink();
  if (std::exchange(state, next) == ServerState::idle) idle_since = since;
  since = context->now;
  (next == ServerState::idle ? pool->idle : next == ServerState::active ? pool->assigned : next == ServerState::busy ? pool->busy : pool->arriving).push_front(*this);
}

inline int pinned_servers(const Pool& pool) { return pool.share != nullptr ? pool.share->pinned.load() : pool.pinned; }
inline uint32_t losses_of(const Pool& pool) { return pool.share != nullptr ? pool.share->losses.load() : pool.losses; }
// The member may have crashed, so the pool's other servers are checked before they are assigned. A client's retry would otherwise fail, too.
inline void note_loss(Pool& pool) {
  if (pool.database->route == Route::fixed) return;
  ++pool.losses;
  if (pool.share != nullptr) ++pool.share->losses;
}
// A cancel request or a signal would hit one of the pooler's queries. The end of a reset is not reported separately.
inline bool runs_hidden_query(const Server& server) { return server.hidden_queries > (server.session.reset.pending() ? 1 : 0); }
inline bool is_beside(const Server& one, const Server& other) { return one.pool == other.pool && one.address == other.address; }
inline bool is_of_leader(const Server& server) { return server.observer ? server.observer->of_leader : server.pool->database->route == Route::primary; }
// The ID that the console shows. As in PgBouncer, it has 31 bits.
inline uint64_t shown_id(const Conn& conn) { return conn.id & 0x7fffffff; }

// An idle server on its way from one worker's pool to another's: nothing in it belongs to a worker any more.
struct Transfer {
  Server* server = nullptr;
  std::string database, user;
  std::vector<std::pair<std::string, std::string>> welcome;  // what the old pool knew
  ParameterSet parameters;
  ParameterSet defaults;  // of the old pool, with what connect_query has set
};

int min_size(const Pool& pool);
int pool_size(const Pool& pool);  // including the servers of pinned clients
int max_pinned(const Pool& pool);
int reserve_size(const Pool& pool);
Micros wait_timeout_of(const Pool& pool);

// Shows the other workers whether the pool has idle servers or waiting clients (share.h).
void publish_change(Pool& pool);
inline void publish(Pool& pool) {
  if (pool.share == nullptr) return;
  const bool waits = !pool.waiting.empty() || !pool.logins.empty() || pool.shown.waiting;
  if (waits || pool.shown.idle != (!pool.idle.empty() && may_assign(pool))) publish_change(pool);
}

// A queue has recovering clients first, and then the others in order of arrival. Such a transaction had a server
// before any of the waiting ones, and the outcome of its commit may be unknown.
inline bool goes_first(const Client& client) {
  return client.recovery || client.recovery.repeats();
}

// For comparison with the queues of other workers. Never 0.
inline TimePoint queued_since(const Client& client) {
  return goes_first(client) ? 1 : client.request_at;
}

struct RouteLoad {
  int assigned = 0, waiting = 0;
};

struct RemainingServers {
  int servers = 0;
  int marked = 0;  // to be closed when they are released
};

inline bool takes_input(const Client& client, ClientState state) { return client.state == state && !client.closing(); }

}  // namespace pgdba::pool
