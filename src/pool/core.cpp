#include "pool/core.h"

#include "pool/admin.h"
#include "pool/closer.h"
#include "pool/maintenance.h"
#include "pool/relay/dispatcher.h"
#include "pool/servers/primary_refusal.h"

namespace pgdba::pool {

template <class T>
struct Holder {
  Holder(const Environment& environment, auto& all) : component(environment, all) {}
  T component;
};

template <class... All>
struct ComponentSet : Holder<All>... {
  explicit ComponentSet(const Environment& environment) : Holder<All>(environment, *this)... {}
  template <class T>
  T& get() {
    return Holder<T>::component;
  }
};

struct Components
    : ComponentSet<Registry, Admission, LoginChecks, ClientAuthenticator, ServerPicker, ConnectionSlots, WorkerSharing, Connector, Observers, ReadPositions,
                   ReplicaReads, Preconnector, CommitConfirmer, StandbyWatch, Assignment, ReadRouter, ReadGate, ServerKind, UnixSocketSwitch, ConnectFailures,
                   ServerVerifier, ServerAuthenticator, RecoveryDriver, Orphans, Routing, PrimaryRefusal, CancelRequests, BackendSignals, SessionReports,
                   InternalQueries, HiddenQueries, ResponseRelay, CanceledCommits, ChangeGate, RequestRelay, Dispatcher, Closer, Admin, Maintenance> {
  using ComponentSet::ComponentSet;
};

// Calls a component, and then carries out the agenda, unless the host has called the core from within another event.
template <class T>
class Core::Event {
 public:
  explicit Event(Core& core) : core_(core) { ++core_.depth_; }
  ~Event() {
    if (core_.depth_ == 1 && !core_.context_.agenda.empty()) core_.settle();
    --core_.depth_;
  }
  Event(const Event&) = delete;
  Event& operator=(const Event&) = delete;
  T* operator->() const { return &core_.components_->get<T>(); }

 private:
  Core& core_;
};

Core::Core(Host& host, Directory& directory, Ledger& ledger, const Settings& settings, StatementTable::Digest digest, size_t worker)
    : context_{host, settings, digest, worker}, components_(new Components(Environment(context_, directory, ledger))) {}

Core::~Core() { components_->get<Registry>().free_all(); }

void Core::settle() {
  const auto close = [this](AgendaItem& item, const CloseReason& reason) {
    auto& conn = static_cast<Conn&>(item);
    if (conn.is_client) components_->get<Closer>().close_client(static_cast<Client&>(conn), reason);
    else components_->get<Closer>().close_server(static_cast<Server&>(conn), reason.text);
  };
  context_.agenda.run(close, [this](AgendaItem& conn) { components_->get<Dispatcher>().resume(static_cast<Conn&>(conn)); },
                      [this](AgendaItem& pool) { components_->get<Assignment>().serve(static_cast<Pool&>(pool)); });
}

template <class T, class Connection, class... Formals, class... Arguments>
void Core::deliver(void (T::*handle)(Connection&, Formals...), Connection& conn, Arguments&&... arguments) {
  if (!conn.closing()) (Event<T>(*this).operator->()->*handle)(conn, std::forward<Arguments>(arguments)...);
}

// A step can depend on the deferred work of the previous one.
template <class T>
void Core::progress() {
  for (bool again = !components_->get<T>().idle(); again;) {
    const Event<T> event(*this);
    event->progress();
    again = depth_ == 1 && !context_.agenda.empty();
  }
}

void Core::tidy() {
  context_.wake_at = 0;
  progress<BackendSignals>();
  progress<CommitConfirmer>();
  progress<Admin>();
  progress<RecoveryDriver>();
  progress<ReadGate>();
  progress<ReadPositions>();
  progress<ChangeGate>();
  progress<StandbyWatch>();
  if (components_->get<Registry>().has_dead()) components_->get<Registry>().free_dead();
}

void Core::tick() {
  Event<PrimaryRefusal>(*this)->close_servers();
  Event<PrimaryRefusal>(*this)->close_clients();
  Event<Maintenance>(*this)->tick();
  Event<Maintenance>(*this)->fill();
}

void Core::derived(Conn& for_whom, const Result<wire::ScramKeys>& keys) {
  if (for_whom.is_client) deliver(&ClientAuthenticator::derived, static_cast<Client&>(for_whom), keys);
  else deliver(&ServerAuthenticator::derived, static_cast<Server&>(for_whom), keys);
}

Client& Core::accept(void* socket) { return components_->get<ClientAuthenticator>().accept(socket); }
Client& Core::open_own(Pool& pool) { return components_->get<ClientAuthenticator>().open_own(pool); }
bool Core::drop_oldest_login() { return Event<ClientAuthenticator>(*this)->drop_oldest_login(); }
void Core::tls_ready(Client& client) { deliver(&ClientAuthenticator::tls_ready, client); }
void Core::secret_found(Client& client, std::optional<Secret> secret) { deliver(&ClientAuthenticator::secret_found, client, std::move(secret)); }
void Core::client_input(Client& client, std::string_view bytes) { deliver(&Dispatcher::client_input, client, bytes); }
void Core::client_gone(Client& client) { deliver(&Closer::client_gone, client); }
void Core::close_client(Client& client, const CloseReason& reason) {
  const Event<Closer> event(*this);
  client.close(reason);
}
void Core::server_connected(Server& server) { deliver(&ServerAuthenticator::server_connected, server); }
void Core::server_input(Server& server, std::string_view bytes) { deliver(&Dispatcher::server_input, server, bytes); }
void Core::server_lost(Server& server, std::string_view why) { deliver(&Closer::server_lost, server, why); }
void Core::close_server(Server& server, std::string_view why) {
  const Event<Closer> event(*this);
  server.close(why);
}
void Core::retire(Server& server, std::string_view why) { Event<Admin>(*this)->retire(server, why); }
bool Core::interrupt(Server& server, std::string_view why) { return !server.closing() && Event<RecoveryDriver>(*this)->take_over(server, LossCause::superseded, why); }
void Core::log_attempt(Server& server, LogLevel level, std::string text, bool names_it) {
  components_->get<ConnectFailures>().log_attempt(server, level, std::move(text), names_it);
}
void Core::drained(Conn& conn) { deliver(&Dispatcher::drained, conn); }
void Core::cancel(const wire::CancelKey& key, bool ask_others, Client* requester) { Event<CancelRequests>(*this)->cancel(key, ask_others, requester); }
void Core::cancel_sent(Server& server, bool delivered) { deliver(&CancelRequests::cancel_sent, server, delivered); }
void Core::peer_cancelled(uint64_t requester, bool delivered) { Event<CancelRequests>(*this)->peer_cancelled(requester, delivered); }
void Core::set_route(Route route, RouteState state) { Event<Routing>(*this)->set_route(route, std::move(state)); }
void Core::retire(Route route, const std::function<bool(const Server&)>& keep, std::string_view why) { Event<Routing>(*this)->retire(route, keep, why); }
Core::Load Core::load(Route route, std::vector<const Client*>* in_flight) const { return components_->get<Routing>().load(route, in_flight); }
std::optional<Transfer> Core::give_away(std::string_view database, std::string_view user) { return Event<WorkerSharing>(*this)->give_away(database, user); }
void Core::adopt(Transfer transfer, Pool& pool) { Event<Assignment>(*this)->adopt(std::move(transfer), pool); }
void Core::refused(Pool& pool) { Event<Assignment>(*this)->refused(pool); }
void Core::make_way(std::string_view server_database) { Event<Connector>(*this)->make_way(server_database); }
int Core::give_way(const Crowding& crowding) { return Event<Connector>(*this)->give_way(crowding); }
void Core::run(const WorkerTask& task) {
  const Event<Closer> event(*this);
  task({components_->get<BackendSignals>(), components_->get<ReplicaReads>(), components_->get<ConnectionSlots>()});
}
Pool& Core::pool_for(Database& database, const std::string& server_user, const User* user) {
  return components_->get<Registry>().pool_for(database, server_user, user);
}
Pool* Core::find_pool(std::string_view database, std::string_view user) { return components_->get<Registry>().find_pool(database, user); }
const std::vector<std::unique_ptr<Pool>>& Core::pools() const { return components_->get<Registry>().pools(); }
const ClientList& Core::clients() const { return components_->get<Registry>().clients(); }
const ClientQueue& Core::waiting_reads() const { return components_->get<ReadPositions>().waiting(); }
void Core::watch_servers(std::function<void()> closed) { components_->get<Registry>().watch_servers(std::move(closed)); }
void Core::pause(std::string_view database) { Event<Admin>(*this)->pause(database); }
bool Core::resume(std::string_view database) { return Event<Admin>(*this)->resume(database); }
void Core::kill(std::string_view database) { Event<Admin>(*this)->kill(database); }
void Core::reconnect(std::string_view database) { Event<Admin>(*this)->reconnect(database); }
void Core::set_disabled(std::string_view database, bool disabled) { components_->get<Admin>().set_disabled(database, disabled); }
bool Core::kill_client(uint64_t id) { return Event<Admin>(*this)->kill_client(id); }
void Core::forget_failures() { Event<Admin>(*this)->forget_failures(); }
void Core::set_mode(Pool& pool, PoolMode mode) { components_->get<Admin>().set_mode(pool, mode); }
bool Core::drop_pool(Pool& pool) { return components_->get<Admin>().drop_pool(pool); }
void Core::pause_all(bool paused) { Event<Admin>(*this)->pause_all(paused); }
void Core::close_clients(const Database& of, const CloseReason& reason) { Event<Admin>(*this)->close_clients(of, reason); }
void Core::close_waiting(const CloseReason& reason) { Event<Admin>(*this)->close_waiting(reason); }
void Core::close_all_clients(const CloseReason& reason) { Event<Admin>(*this)->close_all_clients(reason); }
Core::Remaining Core::remaining(std::string_view database) const { return components_->get<Admin>().remaining(database); }

}  // namespace pgdba::pool
