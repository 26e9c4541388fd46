// The state of clients, servers and pools. The components (core.h) make the decisions.
//
// Invariants: a server is in exactly one list of its pool: idle, assigned (to exactly one client), busy (with an internal query), or arriving.
// `client.server` and `server.client` point at each other or are both null. An idle client holds no buffer.
#pragma once

#include <boost/intrusive/list.hpp>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/secret.h"
#include "pool/agenda.h"
#include "pool/catalog/catalog_reading.h"
#include "pool/host.h"
#include "pool/login/login_query.h"
#include "pool/prepared/statements.h"
#include "pool/recovery/guarded_transaction.h"
#include "pool/relay/cancel_overlap.h"
#include "pool/relay/requests.h"
#include "pool/relay/transaction.h"
#include "pool/servers/server_limit.h"
#include "pool/servers/share.h"
#include "pool/session/parameter_reports.h"
#include "pool/session/parameters.h"
#include "pool/session/reset_script.h"
#include "pool/session/restore_attempts.h"
#include "pool/session/session.h"
#include "pool/session/session_query.h"
#include "pool/session/insertions.h"
#include "pool/settings.h"
#include "pool/sql/classifier.h"
#include "pool/sql/traces.h"
#include "wire/pg_parse.h"
#include "wire/pg_startup.h"
#include "wire/scram.h"

namespace pgdba::pool {

class Recovery;
struct Pool;
struct ClientLogin;
struct ServerLogin;

// A message up to this size is collected before a server is asked for, so that a slow sender holds none meanwhile, and so that a
// statement's text can be seen as a whole.
inline constexpr size_t kCollect = 16384;
// A client that has a server may send a text of this size before any of it is passed on. A longer one is not read to its end.
inline constexpr size_t kCollectText = 1 << 20;

// SCRAM keys with what they are for.
struct KnownKeys {
  wire::ScramChallenge challenge;
  wire::ScramKeys keys;
};

// Microseconds on a clock that does not jump; set once per round of the event loop.
using TimePoint = int64_t;
// A limit of 0 is none.
inline bool over(TimePoint since, TimePoint now, std::chrono::microseconds limit) { return limit.count() > 0 && now - since > limit.count(); }

enum class ClientState : uint8_t {
  login,         // up to the end of authentication
  welcome,       // may come in, and waits until the pool knows what a server says at login
  idle,          // no server
  waiting,       // in its pool's queue
  active,        // has a server
  console,       // speaks to the pooler itself
};

enum class ServerState : uint8_t { connecting, login, idle, busy, active };

// The query that a busy or newly assigned server runs for the pooler. No client receives its responses.
enum class InternalQuery : uint8_t { none, verify, connect_query, check, reset, handover, parameters, session, login, position, inquiry, catalog, identify, confirmation };

struct Conn {
  explicit Conn(bool client) : is_client(client) {}
  Conn(const Conn&) = delete;
  Conn& operator=(const Conn&) = delete;

  // Its held input is presented again at the end of the event.
  void resume() {
    if (!std::exchange(resumes, true)) agenda->resumed.push_back(this);
    agenda->pending = true;
  }
  void mark(const CloseReason& reason) {
    if (std::exchange(dead, true)) return;
    agenda->closings.push_back({this, std::string(reason.sqlstate), std::string(reason.text), std::string(reason.severity), std::string(reason.log_text)});
    agenda->pending = true;
  }

  Agenda* agenda = nullptr;
  bool resumes = false;
  const bool is_client;
  bool dead = false;     // gone for the core; the object stays until Core::tidy()
  bool backlog = false;  // the shell still holds bytes for it
  bool input_wanted = true;
  uint32_t pass = 0;        // bytes of a message whose head has been dealt with
  void* socket = nullptr;   // the shell's; null for a client of our own
  uint64_t id = 0;          // unique for the process
  TimePoint connected_at = 0;
  std::string held;         // received and not dealt with yet
};

// Where a client of a role=replica or role=any entry reads (replica_reads.h).
struct Reader {
  enum class Step : uint8_t { none, measure, compare };  // of a move: the primary's position, then the replica's
  std::string member;  // has all that it has read; empty: it has read nothing
  std::string wanted;  // for its next transaction; empty: any
  Step step = Step::none;
  int64_t position = 0;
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
  std::map<std::string, TimePoint> failed_at;  // of the last attempt to connect, by member
};

struct Client : Conn {
  Client();
  ~Client();
  void close(const CloseReason& reason) {
    queue.unlink();
    mark(reason);
  }

  ClientState state = ClientState::login;
  bool session_mode = false;  // keeps the server that it gets until it leaves
  bool rewrite = false;      // names of statements are the client's own (transaction and statement mode)
  bool replication = false;  // has a server of its own
  bool physical = false;     // of these: not bound to a database
  bool own = false;          // one of the pooler's own (auth_query): limits and timeouts of clients do not count
  bool notified = false;     // has received the notice that it waits
  bool owns_pid = false;     // the ledger knows its process ID
  bool counted = false;      // in the directory's numbers
  Pool* pool = nullptr;
  Server* server = nullptr;
  const User* user = nullptr;  // of the login; its limits
  std::string user_name;
  Session session;
  std::unique_ptr<Reader> reader;
  std::unique_ptr<Recovery> recovery;  // after the loss of its server
  std::unique_ptr<ClientLogin> login;  // null after the login
  uint64_t last_server = 0;            // its id
  uint64_t cancel_key = 0;             // as its BackendKeyData says
  TimePoint request_at = 0;            // since when it waits, or its query runs
  TimePoint transaction_at = 0;
  TimePoint input_at = 0;
  Hook queue;  // in a queue of its pool, of ClientAuthenticator or of CancelRequests
  Hook all;    // in Registry::clients()
};

// A log line about a server that has not joined its pool yet.
struct ArrivalLine {
  LogLevel level = LogLevel::info;
  bool names_it = true;  // begins with which connection it is
  std::string text;
};

// What is under way that changes which statement a name stands for.
struct Naming {
  bool forgets = false;        // DISCARD or DEALLOCATE is under way
  bool looks = false;          // the columns of a statement are asked for, and a Bind waits for them
  bool stalled = false;        // its client's requests wait until it is known which names hold
  bool own_unnamed = false;    // its unnamed statement is its client's
  bool fresh_unnamed = false;  // and was parsed since the last Sync
  std::string deallocated;     // the client's name for a statement that a DEALLOCATE on its way is for
  StatementRef parsed;         // the last ParseComplete's, until its columns are known
  std::optional<std::string> parsed_name;  // what its client calls it; nothing: it was prepared for a Bind
  std::string handed_over;                 // its name, if it was prepared for SQL that names it
  std::string parsed_types;                // its ParameterDescription
  std::shared_ptr<const ParserSettings> parsed_under;  // the settings at that Parse, if the server was asked for them
  StatementRef changed;                    // was prepared again, and has other columns than its client expects
  bool query_waits = false;                // a Query waits for the Parses of hand_over_statements()
  bool query_failed = false;               // one of them has failed in its place
  bool hidden_rows = false;                // a statement of ours among the client's requests returns rows
  wire::ErrorFields refusal;               // for Show::refused
};

// The pooler's own requests among those of the client.
struct OwnQueries {
  bool discards = false;   // our DISCARD SEQUENCES is among the client's requests, and an error would skip it
  uint8_t hidden = 0;      // our own Queries in front of the client's requests that have not been answered
  std::string preface;     // the first of them: the client's settings
  std::string refusal;     // of the preface
  std::unique_ptr<Insertions> insertions;  // into the running Query
  PortalResets portal_resets;
  ParameterReports reports;
  // Not null while a hidden Query restores the startup parameters. Its ReadyForQuery is the client's.
  std::unique_ptr<RestoreAttempts> restoring;
  std::vector<RequestRange> after_discard;  // the requests that restore them after each DISCARD ALL
};

// What clients have left in a server's session, or may have.
struct Leftovers {
  bool reset_due = false;                 // a session has ended there
  bool unclean = false;                   // it has state that the next client must not see
  bool stranger = false;                  // what it remembers of sequences is another client's
  bool drawn = false;                     // by the texts it may remember anything of them
  bool undone = false;                    // a RESET may have taken what its client's startup packet has set
  bool exports_snapshot = false;          // its transaction has called pg_export_snapshot()
  bool firmly_reserved = false;           // also against clients that would have to wait
  uint32_t draw = 0, reserved_draw = 0;   // draw_key() in this transaction, and of the reservation
  TimePoint reserved_until = 0;           // for the last client (server_picker.h)
  TimePoint in_use_until = 0;             // the last client counts as active
  std::optional<std::string> temp_buffers;  // the session's own value when it first used a temporary table; empty: none
  uint64_t last_client = 0;               // its id
  Traces traces;                          // what the client's statements may have left since it was last known
  std::unique_ptr<SessionQuery> query;    // with InternalQuery::session
  Traces asked;                           // the traces that have caused this query
  References wanted;                      // names whose definitions are read before that query
  TransactionCalls calls;
  TransactionTexts texts;
  bool defines = false;                   // its transaction has run DDL
  bool hinders_queries = false;           // the session query has to override settings
  size_t session_queries = 0;
  std::vector<std::string> prepared_checks;  // the texts of the session queries that it has prepared
  LoginStatement login_statement;
  std::set<std::string> placeholders;        // custom parameters that it has accepted (placeholders.h)
  std::vector<Setting> kept;              // the settings that this query does not read
};

// Of a server that has not joined its pool yet.
struct Arrival {
  std::vector<std::optional<std::string>> row;  // what `verify` has answered
  std::vector<ArrivalLine> lines;               // not logged yet (log_attempt())
  TimePoint since = 0;                          // of its attempt, or of its member's leadership if it was preconnected
  bool preconnected = false;                    // goes to the candidate of a switchover, which does not lead yet (preconnect.cpp)
  bool early = false;                           // has logged in, and waits for the end of a promotion
  bool failed_as_before = false;                // nothing new about it: the log stays as it is
  uint32_t witness_pid = 0;                     // of its session over TCP (unix_socket.cpp)
  uint16_t witness_port = 0;                    // 0: this is its first connection
};

// What may still be said when a server's connection ends.
struct Parting {
  bool said_goodbye = false;  // its FATAL has been passed on
  bool terminated = false;    // by an administrator or a PANIC, so its transaction is not recovered
  bool cut_off = false;       // has the beginning of a message whose end is not sent any more
};

// Of a server whose client has left (orphans.h).
struct Orphan {
  std::string commit;
  size_t output = 0;
  int notices = 0;
};

// What has happened since a server was last known to answer.
struct LastCheck {
  bool used = false;    // was assigned since its last check
  bool has_served = false;  // has been released by a client
  uint32_t losses = 0;  // its pool's, when it was connected or checked last
};

struct Server : Conn {
  Server();
  ~Server();
  void close(std::string_view why) {
    list.unlink();
    mark({.text = why});
  }

  ServerState state = ServerState::connecting;
  InternalQuery internal_query = InternalQuery::none;
  bool copying = false;
  TimePoint copied_at = 0;  // data of a COPY last passed, in either direction; query_timeout counts from there
  Transaction transaction;
  GuardedTransaction guard;
  Parting parting;
  bool close_when_free = false;
  LastCheck check;
  bool being_canceled = false;  // a cancel request for it is on its way: it is not reused
  bool cancel_again = false;    // another one came meanwhile
  bool beyond_limits = false;   // opened for a confirmation (commit_confirmer.h); the ledger does not count it
  CancelOverlap overlap;
  Naming naming;
  bool replication = false;     // for one client only, with which it ends
  ServerTraits traits;
  Leftovers left;
  ResetState reset;
  OwnQueries ours;
  Pool* pool = nullptr;
  Client* client = nullptr;
  Requests requests;
  Parameters parameters;
  std::vector<std::pair<std::string, std::string>> reported;  // the current value of each ParameterStatus
  std::unique_ptr<SessionStart> start;                        // null without login checks
  std::unique_ptr<LoginQuery> login_query;                    // with InternalQuery::login
  std::shared_ptr<Catalog> catalog;                           // null until CatalogReader::catalog_of()
  std::unique_ptr<CatalogReading> reading;                    // with InternalQuery::catalog or InternalQuery::session
  std::unique_ptr<Orphan> orphan;
  std::unique_ptr<ConfirmationQuery> confirmation;            // with InternalQuery::confirmation
  ConfirmationWait confirmation_wait;
  RoleIdentity role;
  bool outdated = false;                                      // a new session of its role would begin differently
  ServerStatements statements;
  std::unique_ptr<ServerLogin> login;
  wire::CancelKey key;
  uint64_t term = 0;         // the number of the leadership it was connected under; 0 where there is no cluster
  uint64_t config = 0;       // the shell's: by which reading of the configuration it was connected
  Arrival arrival;
  std::string member;        // of the cluster; empty where there is none
  std::string starts;        // pgdba.starts when it was verified (primary_starts.h)
  std::string address;       // where it was connected to, for people
  std::string close_reason;  // with close_when_free
  TimePoint since = 0;       // in this state
  Hook list;                 // in one list of its pool
  Hook recall;               // in the list of Admin
  Hook confirmation_list;    // in a list of CommitConfirmer
  std::unique_ptr<Slot> slot;  // null: no limit applies (connection_slots.h)
};

using ClientQueue = boost::intrusive::list<Client, boost::intrusive::member_hook<Client, Hook, &Client::queue>,
                                           boost::intrusive::constant_time_size<false>>;
using ClientList = boost::intrusive::list<Client, boost::intrusive::member_hook<Client, Hook, &Client::all>,
                                          boost::intrusive::constant_time_size<false>>;
using ServerList = boost::intrusive::list<Server, boost::intrusive::member_hook<Server, Hook, &Server::list>,
                                          boost::intrusive::constant_time_size<false>>;

struct Stats {
  uint64_t assignments = 0, transactions = 0, queries = 0, received = 0, sent = 0;
  uint64_t transaction_us = 0, query_us = 0, wait_us = 0;
  uint64_t client_parses = 0, server_parses = 0, binds = 0, logins = 0;
};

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

// Which privileges the pooler's own queries have in a pool. A denial is remembered for some seconds.
struct PoolAccess {
  bool setting_functions = true;  // set_config(), current_setting() and pg_show_all_settings()
  bool transaction_ids = true;    // pg_current_xact_id() and pg_current_xact_id_if_assigned()
  bool doubts_server = false;     // server_kind.h: a new connection begins with SELECT 1
  ResetMethod reset = ResetMethod::query;
  size_t other_server = 0;        // a hash of its version if it is not PostgreSQL; with several workers, see PoolShare

  [[nodiscard]] CatalogAccess catalogs(TimePoint now) const { return now < reduced_until ? reduced_to : CatalogAccess::tables; }
  // False: nothing is left to do without.
  bool reduce(TimePoint now) {
    if (catalogs(now) == CatalogAccess::none) return false;
    reduced_to = catalogs(now) == CatalogAccess::tables ? CatalogAccess::functions : CatalogAccess::none;
    reduced_until = now + kRemembered;
    return true;
  }

  static constexpr TimePoint kRemembered = 10'000'000;
  CatalogAccess reduced_to = CatalogAccess::tables;
  TimePoint reduced_until = 0;
  TimePoint plain_session_query_until = 0;
};

// A pool's part in reading catalogs (catalog_reader.h).
struct PoolCatalog {
  bool polls = false;
  bool has_calls = false;
  TimePoint unreadable_until = 0;
  std::shared_ptr<Catalog> last;  // outlives the servers of a lost primary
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
struct Pool {
  void wake() {
    if (!std::exchange(woken, true)) agenda->woken.push_back(this);
    agenda->pending = true;
  }

  Agenda* agenda = nullptr;
  bool woken = false;
  Database* database = nullptr;
  std::string user;              // on the server
  const User* user_settings = nullptr;
  PoolMode mode = PoolMode::session;
  ClientQueue waiting;           // first come, first served
  ClientQueue logins;            // wait for the pool's first server or for the login checks
  ClientQueue replicas;          // replication connections that have no server yet
  ClientQueue sessions;          // have a server, and begin nothing new on it while the primary moves
  ServerList idle, assigned, busy, arriving;
  int servers = 0;               // in all four lists
  int connecting = 0;            // of these, in `arriving`
  int clients = 0;
  int orphans = 0;
  Welcome welcome;
  PoolAccess access;
  KnownDefaults defaults;
  ConfiguredDateStyle date_style;
  std::string idle_timeout;  // the default of idle_in_transaction_session_timeout at the last login; empty: not known
  Readers readers;
  std::vector<uint32_t> followed_draws;  // statements behind which clients have called lastval() or currval()
  bool has_used_temp_tables = false;
  CustomParameters custom_parameters;
  PoolCatalog catalog;
  std::optional<Failure> failure;  // of the last attempt to connect, when it failed
  std::vector<LoggedFailure> logged_failures;  // of the last seconds
  std::map<std::string, TimePoint> gated_since;  // by address: pg_hba.conf has rejected each login there
  std::optional<KnownKeys> keys;  // with which the last login worked
  PoolShare* share = nullptr;    // null: there is only one worker
  Published shown;
  std::unique_ptr<SlotRequest> slot_request;  // null: it does not wait for a slot (connection_slots.h)
  bool asked = false;            // another worker, for a server; it has not answered
  int pinned = 0;                // servers that a client keeps, of this worker
  int to_trade = 0;              // idle servers that may still make room for one at the candidate of a switchover
  uint32_t losses = 0;           // grows when a server of a cluster ends by itself
  bool paused = false;
  int traded = 0;                // idle servers that have made room, and whose replacements have not been opened
  PoolTimes times;
  Stats stats;
  RecoveryCounters recoveries;
};

inline bool is_for_readers(const Pool& pool) { return pool.database->route == Route::replica || pool.database->route == Route::any; }
inline bool is_postgresql(const Pool& pool) { return (pool.share != nullptr ? pool.share->other_server.load() : pool.access.other_server) == 0; }
inline int pinned_servers(const Pool& pool) { return pool.share != nullptr ? pool.share->pinned.load() : pool.pinned; }
inline uint32_t losses_of(const Pool& pool) { return pool.share != nullptr ? pool.share->losses.load() : pool.losses; }
// The member may have crashed, so the pool's other servers are checked before they are assigned. A client's retry would otherwise fail, too.
inline void note_loss(Pool& pool) {
  if (pool.database->route == Route::fixed) return;
  ++pool.losses;
  if (pool.share != nullptr) ++pool.share->losses;
}
// The server's prepared statements are uncertain while a DISCARD is outstanding, or a Parse before the last Sync, which may be skipped.
inline bool names_in_doubt(const Server& server) {
  return server.requests.unsure() || ((server.naming.looks || server.naming.forgets) && !server.requests.empty());
}
// A cancel request or a signal would hit one of the pooler's queries. The end of a reset is not reported separately.
inline bool runs_hidden_query(const Server& server) { return server.ours.hidden > (server.reset.pipeline.pending() ? 1 : 0); }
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

}  // namespace pgdba::pool
