#include "pool/core.h"

#include "pool/components.h"
#include "pool/recovery/recovery.h"

namespace pgdba::pool {

// Defined here, where the types of their members are complete.
Client::Client() : Conn(true) {}
Client::~Client() = default;
Server::Server() : Conn(false) {}
Server::~Server() = default;

Core::Core(Host& host, Directory& directory, Ledger& ledger, const Settings& settings, StatementTable::Digest digest, size_t worker)
    : parameters_(settings.tracked),
      environment_(host, directory, ledger, settings, parameters_, state_, worker),
      components_(new Components{environment_, state_, digest}) {}

Core::~Core() { components_->registry.free_all(); }

// Ends with the deferred work, unless the host has called the core from within another event.
class Core::Event {
 public:
  explicit Event(Core& core) : core_(core) { ++core_.depth_; }
  ~Event() {
    if (core_.depth_ == 1) core_.settle();
    --core_.depth_;
  }
  Event(const Event&) = delete;
  Event& operator=(const Event&) = delete;
  Components* operator->() const { return core_.components_.get(); }

 private:
  Core& core_;
};

bool Core::settle() {
  Agenda& agenda = state_.agenda;
  if (!agenda.pending) return false;
  for (size_t resumed = 0, woken = 0;;) {
    if (!agenda.closings.empty()) {
      const Agenda::Closing closing = std::move(agenda.closings.front());
      agenda.closings.pop_front();
      if (closing.conn->is_client)
        components_->closer.close_client(static_cast<Client&>(*closing.conn), {closing.sqlstate, closing.text, closing.severity, closing.log_text});
      else
        components_->closer.close_server(static_cast<Server&>(*closing.conn), closing.text);
    } else if (resumed < agenda.resumed.size()) {
      Conn& conn = *agenda.resumed[resumed++];
      conn.resumes = false;
      components_->dispatcher.resume(conn);
    } else if (woken < agenda.woken.size()) {
      Pool& pool = *agenda.woken[woken++];
      pool.woken = false;
      components_->assignment.serve(pool);
    } else {
      break;
    }
  }
  agenda.resumed.clear();
  agenda.woken.clear();
  agenda.pending = false;
  return true;
}

void Core::derived(Conn& for_whom, const Result<wire::ScramKeys>& keys) {
  if (for_whom.dead) return;
  if (for_whom.is_client) Event(*this)->client_auth.derived(static_cast<Client&>(for_whom), keys);
  else Event(*this)->server_auth.derived(static_cast<Server&>(for_whom), keys);
}

// A step can depend on the deferred work of the previous one.
template <class Part>
void Core::progress(Part& part) {
  if (part.idle()) return;
  const Event event(*this);
  do part.progress();
  while (settle());
}

void Core::tidy() {
  progress(components_->signals);
  progress(components_->confirmer);
  progress(components_->admin);
  progress(components_->recoveries);
  if (components_->registry.has_dead()) components_->registry.free_dead();
}

void Core::tick() {
  Event(*this)->refusal.close_servers();
  Event(*this)->refusal.close_clients();
  Event(*this)->maintenance.tick();
  Event(*this)->maintenance.fill();
}

Client& Core::accept(void* socket) { return components_->client_auth.accept(socket); }
Client& Core::open_own(Pool& pool) { return components_->client_auth.open_own(pool); }
bool Core::drop_oldest_login() { return Event(*this)->client_auth.drop_oldest_login(); }
void Core::tls_ready(Client& client) { Event(*this)->client_auth.tls_ready(client); }
void Core::secret_found(Client& client, std::optional<Secret> secret) { Event(*this)->client_auth.secret_found(client, std::move(secret)); }
void Core::client_input(Client& client, std::string_view bytes) { Event(*this)->dispatcher.client_input(client, bytes); }
void Core::client_gone(Client& client) { Event(*this)->closer.client_gone(client); }
void Core::close_client(Client& client, const CloseReason& reason) { Event(*this), client.close(reason); }
void Core::server_connected(Server& server) { Event(*this)->server_auth.server_connected(server); }
void Core::server_input(Server& server, std::string_view bytes) { Event(*this)->dispatcher.server_input(server, bytes); }
void Core::server_lost(Server& server, std::string_view why) { Event(*this)->closer.server_lost(server, why); }
void Core::close_server(Server& server, std::string_view why) { Event(*this), server.close(why); }
void Core::retire(Server& server, std::string_view why) { Event(*this)->admin.retire(server, why); }
bool Core::interrupt(Server& server, std::string_view why) { return Event(*this)->recoveries.take_over(server, LossCause::superseded, why); }
void Core::log_attempt(Server& server, LogLevel level, std::string text, bool names_it) {
  components_->failures.log_attempt(server, level, std::move(text), names_it);
}
void Core::drained(Conn& conn) { Event(*this)->dispatcher.drained(conn); }
void Core::cancel(const wire::CancelKey& key, bool ask_others, Client* requester) { Event(*this)->cancels.cancel(key, ask_others, requester); }
void Core::cancel_sent(Server& server, bool delivered) { Event(*this)->cancels.cancel_sent(server, delivered); }
void Core::peer_cancelled(uint64_t requester, bool delivered) { Event(*this)->cancels.peer_cancelled(requester, delivered); }
void Core::set_route(Route route, RouteState state) { Event(*this)->routing.set_route(route, std::move(state)); }
void Core::retire(Route route, const std::function<bool(const Server&)>& keep, std::string_view why) { Event(*this)->routing.retire(route, keep, why); }
Core::Load Core::load(Route route, std::vector<const Client*>* in_flight) const { return components_->routing.load(route, in_flight); }
std::optional<Transfer> Core::give_away(std::string_view database, std::string_view user) { return Event(*this)->sharing.give_away(database, user); }
void Core::adopt(Transfer transfer, Pool& pool) { Event(*this)->sharing.adopt(std::move(transfer), pool); }
void Core::refused(Pool& pool) { Event(*this)->sharing.refused(pool); }
void Core::make_way(std::string_view server_database) { Event(*this)->connector.make_way(server_database); }
int Core::give_way(const Crowding& crowding) { return Event(*this)->connector.give_way(crowding); }
void Core::run(const WorkerTask& task) { Event(*this), task({components_->signals, components_->replica_reads, components_->slots}); }
Pool& Core::pool_for(Database& database, const std::string& server_user, const User* user) {
  return components_->registry.pool_for(database, server_user, user);
}
Pool* Core::find_pool(std::string_view database, std::string_view user) { return components_->registry.find_pool(database, user); }
const std::vector<std::unique_ptr<Pool>>& Core::pools() const { return components_->registry.pools(); }
const ClientList& Core::clients() const { return components_->registry.clients(); }
void Core::watch_servers(std::function<void()> closed) { components_->registry.watch_servers(std::move(closed)); }
void Core::pause(std::string_view database) { Event(*this)->admin.pause(database); }
bool Core::resume(std::string_view database) { return Event(*this)->admin.resume(database); }
void Core::kill(std::string_view database) { Event(*this)->admin.kill(database); }
void Core::reconnect(std::string_view database) { Event(*this)->admin.reconnect(database); }
void Core::set_disabled(std::string_view database, bool disabled) { components_->admin.set_disabled(database, disabled); }
bool Core::kill_client(uint64_t id) { return Event(*this)->admin.kill_client(id); }
void Core::forget_failures() { Event(*this)->admin.forget_failures(); }
void Core::set_mode(Pool& pool, PoolMode mode) { components_->admin.set_mode(pool, mode); }
bool Core::drop_pool(Pool& pool) { return components_->admin.drop_pool(pool); }
void Core::pause_all(bool paused) { Event(*this)->admin.pause_all(paused); }
void Core::close_clients(const Database& of, const CloseReason& reason) { Event(*this)->admin.close_clients(of, reason); }
void Core::close_waiting(const CloseReason& reason) { Event(*this)->admin.close_waiting(reason); }
void Core::close_all_clients(const CloseReason& reason) { Event(*this)->admin.close_all_clients(reason); }
Core::Remaining Core::remaining(std::string_view database) const { return components_->admin.remaining(database); }

}  // namespace pgdba::pool
