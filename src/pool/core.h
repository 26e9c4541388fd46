// The pooling core of one worker: a state machine without I/O. Events arrive as calls, and effects leave through Host in the order in which
// they must happen. Core owns the components, passes each event to one of them, whose header describes the function, and then carries out the
// agenda.
//
// Invariants: between two calls no decision is pending, so every server that can be assigned is assigned. No byte of a client is lost,
// duplicated or delivered to another client. Only recovery.h sends a request again to another server.
//
// The caller sets the time at the start of each round, delivers events, and ends the round with tidy(), which frees the connections that were
// closed in it. It calls tick() about three times per second.
#pragma once

#include "pool/pools/component.h"

namespace pgdba::pool {

struct Components;

class Core {
 public:
  using Load = RouteLoad;
  using Remaining = RemainingServers;

  // `worker`: the number of this worker, from 0.
  Core(Host& host, Directory& directory, Ledger& ledger, const Settings& settings, StatementTable::Digest digest, size_t worker = 0);
  ~Core();
  Core(const Core&) = delete;
  Core& operator=(const Core&) = delete;

  void set_now(TimePoint now) { context_.now = now; }
  [[nodiscard]] TimePoint now() const { return context_.now; }
  void tick();
  void tidy();
  // After tidy(): when the next round is due even without an event; 0: at the next tick.
  [[nodiscard]] TimePoint wake_time() const { return context_.wake_at; }

  // Clients.
  Client& accept(void* socket);
  Client& open_own(Pool& pool);
  bool drop_oldest_login();
  void tls_ready(Client& client);
  void secret_found(Client& client, std::optional<Secret> secret);
  void client_input(Client& client, std::string_view bytes);
  void client_gone(Client& client);
  void close_client(Client& client, const CloseReason& reason);

  // Servers, after Host::connect().
  void server_connected(Server& server);
  void server_input(Server& server, std::string_view bytes);
  void server_lost(Server& server, std::string_view why);
  void close_server(Server& server, std::string_view why);
  void retire(Server& server, std::string_view why);
  bool interrupt(Server& server, std::string_view why);
  void log_attempt(Server& server, LogLevel level, std::string text, bool names_it = true);

  // Both.
  void drained(Conn& conn);
  void derived(Conn& for_whom, const Result<wire::ScramKeys>& keys);  // after Host::derive_scram_keys()

  // Cancel requests.
  void cancel(const wire::CancelKey& key, bool ask_others = true, Client* requester = nullptr);
  void cancel_sent(Server& server, bool delivered = true);
  void peer_cancelled(uint64_t requester, bool delivered = true);

  // The cluster.
  void set_route(Route route, RouteState state);
  void retire(Route route, const std::function<bool(const Server&)>& keep, std::string_view why);
  [[nodiscard]] Load load(Route route, std::vector<const Client*>* in_flight = nullptr) const;
  [[nodiscard]] const RouteState& route(Route route) const { return context_.route(route); }
  [[nodiscard]] bool is_open(Route which) const { return route(which).open && (route(which).fresh_until == 0 || now() < route(which).fresh_until); }

  // Other workers.
  std::optional<Transfer> give_away(std::string_view database, std::string_view user);
  void adopt(Transfer transfer, Pool& pool);
  void refused(Pool& pool);
  void make_way(std::string_view server_database);
  int give_way(const Crowding& crowding);
  void run(const WorkerTask& task);

  // Pools.
  Pool& pool_for(Database& database, const std::string& server_user, const User* user);
  Pool* find_pool(std::string_view database, std::string_view user);
  [[nodiscard]] const std::vector<std::unique_ptr<Pool>>& pools() const;
  [[nodiscard]] const ClientList& clients() const;
  [[nodiscard]] const ClientQueue& waiting_reads() const;  // for a WAL position; they are in no queue of their pools
  [[nodiscard]] ParameterSpace& parameters() { return context_.parameters; }
  [[nodiscard]] const Settings& settings() const { return context_.settings; }
  // `closed` is called whenever a server connection has closed. It must not call the core.
  void watch_servers(std::function<void()> closed);

  // Administration.
  void pause(std::string_view database);
  bool resume(std::string_view database);
  void kill(std::string_view database);
  void reconnect(std::string_view database);
  void set_disabled(std::string_view database, bool disabled);
  bool kill_client(uint64_t id);
  void forget_failures();
  void set_mode(Pool& pool, PoolMode mode);
  bool drop_pool(Pool& pool);
  void pause_all(bool paused);
  void close_clients(const Database& of, const CloseReason& reason);
  void close_waiting(const CloseReason& reason);
  void close_all_clients(const CloseReason& reason);
  [[nodiscard]] Remaining remaining(std::string_view database) const;
  [[nodiscard]] bool paused(std::string_view database) const { return context_.is_paused(database); }
  [[nodiscard]] bool disabled(std::string_view database) const { return context_.disabled_databases.contains(database); }
  [[nodiscard]] bool any_paused_or_disabled() const { return context_.paused || !context_.paused_databases.empty() || !context_.disabled_databases.empty(); }

 private:
  template <class T>
  class Event;
  void settle();
  // Drops the event of a connection that is being closed.
  template <class T, class Connection, class... Formals, class... Arguments>
  void deliver(void (T::*handle)(Connection&, Formals...), Connection& conn, Arguments&&... arguments);
  template <class T>
  void progress();

  int depth_ = 0;  // of nested events
  Context context_;
  std::unique_ptr<Components> components_;  // not visible here, so that a change to one does not recompile the callers
};

}  // namespace pgdba::pool
