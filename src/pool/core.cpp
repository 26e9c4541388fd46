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

void Core::derived(Conn& for_whom, const Result<wire::ScramKeys>& keys) {
  if (for_whom.dead) return;
  if (for_whom.is_client) components_->client_auth.derived(static_cast<Client&>(for_whom), keys);
  else components_->server_auth.derived(static_cast<Server&>(for_whom), keys);
}

void Core::tidy() {
  if (!components_->signals.idle()) [[unlikely]] components_->signals.progress();
  if (!components_->confirmer.idle()) [[unlikely]] components_->confirmer.progress();
  if (!components_->admin.idle()) [[unlikely]] components_->admin.progress();
  if (!components_->recoveries.idle()) [[unlikely]] components_->recoveries.progress();
  if (components_->registry.has_dead()) components_->registry.free_dead();
}

void Core::tick() { components_->maintenance.tick(); }
Client& Core::accept(void* socket) { return components_->client_auth.accept(socket); }
Client& Core::open_own(Pool& pool) { return components_->client_auth.open_own(pool); }
bool Core::drop_oldest_login() { return components_->client_auth.drop_oldest_login(); }
void Core::tls_ready(Client& client) { components_->client_auth.tls_ready(client); }
void Core::secret_found(Client& client, std::optional<Secret> secret) { components_->client_auth.secret_found(client, std::move(secret)); }
void Core::client_input(Client& client, std::string_view bytes) { components_->dispatcher.client_input(client, bytes); }
void Core::client_gone(Client& client) { components_->closer.client_gone(client); }
void Core::close_client(Client& client, const CloseReason& reason) { components_->closer.close_client(client, reason); }
void Core::server_connected(Server& server) { components_->server_auth.server_connected(server); }
void Core::server_input(Server& server, std::string_view bytes) { components_->dispatcher.server_input(server, bytes); }
void Core::server_lost(Server& server, std::string_view why) { components_->closer.server_lost(server, why); }
void Core::close_server(Server& server, std::string_view why) { components_->closer.close_server(server, why); }
void Core::retire(Server& server, std::string_view why) { components_->admin.retire(server, why); }
bool Core::interrupt(Server& server, std::string_view why) { return components_->recoveries.take_over(server, LossCause::superseded, why); }
void Core::log_attempt(Server& server, LogLevel level, std::string text, bool names_it) {
  components_->failures.log_attempt(server, level, std::move(text), names_it);
}
void Core::drained(Conn& conn) { components_->dispatcher.drained(conn); }
void Core::cancel(const wire::CancelKey& key, bool ask_others, Client* requester) { components_->cancels.cancel(key, ask_others, requester); }
void Core::cancel_sent(Server& server, bool delivered) { components_->cancels.cancel_sent(server, delivered); }
void Core::peer_cancelled(uint64_t requester, bool delivered) { components_->cancels.peer_cancelled(requester, delivered); }
void Core::set_route(Route route, RouteState state) { components_->routing.set_route(route, std::move(state)); }
void Core::retire(Route route, const std::function<bool(const Server&)>& keep, std::string_view why) { components_->routing.retire(route, keep, why); }
Core::Load Core::load(Route route, std::vector<const Client*>* in_flight) const { return components_->routing.load(route, in_flight); }
std::optional<Transfer> Core::give_away(std::string_view database, std::string_view user) { return components_->sharing.give_away(database, user); }
void Core::adopt(Transfer transfer, Pool& pool) { components_->sharing.adopt(std::move(transfer), pool); }
void Core::refused(Pool& pool) { components_->sharing.refused(pool); }
void Core::make_way(std::string_view server_database) { components_->connector.make_way(server_database); }
int Core::give_way(const Crowding& crowding) { return components_->connector.give_way(crowding); }
void Core::run(const WorkerTask& task) { task({components_->signals, components_->replica_reads, components_->slots}); }
Pool& Core::pool_for(Database& database, const std::string& server_user, const User* user) {
  return components_->registry.pool_for(database, server_user, user);
}
Pool* Core::find_pool(std::string_view database, std::string_view user) { return components_->registry.find_pool(database, user); }
const std::vector<std::unique_ptr<Pool>>& Core::pools() const { return components_->registry.pools(); }
const ClientList& Core::clients() const { return components_->registry.clients(); }
void Core::watch_servers(std::function<void()> closed) { components_->registry.watch_servers(std::move(closed)); }
void Core::pause(std::string_view database) { components_->admin.pause(database); }
bool Core::resume(std::string_view database) { return components_->admin.resume(database); }
void Core::kill(std::string_view database) { components_->admin.kill(database); }
void Core::reconnect(std::string_view database) { components_->admin.reconnect(database); }
void Core::set_disabled(std::string_view database, bool disabled) { components_->admin.set_disabled(database, disabled); }
bool Core::kill_client(uint64_t id) { return components_->admin.kill_client(id); }
void Core::forget_failures() { components_->admin.forget_failures(); }
void Core::set_mode(Pool& pool, PoolMode mode) { components_->admin.set_mode(pool, mode); }
bool Core::drop_pool(Pool& pool) { return components_->admin.drop_pool(pool); }
void Core::pause_all(bool paused) { components_->admin.pause_all(paused); }
void Core::close_clients(const Database& of, const CloseReason& reason) { components_->admin.close_clients(of, reason); }
void Core::close_waiting(const CloseReason& reason) { components_->admin.close_waiting(reason); }
void Core::close_all_clients(const CloseReason& reason) { components_->admin.close_all_clients(reason); }
Core::Remaining Core::remaining(std::string_view database) const { return components_->admin.remaining(database); }

}  // namespace pgdba::pool
