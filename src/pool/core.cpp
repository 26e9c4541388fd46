#include "pool/core.h"

#include "pool/recovery/recovery.h"

namespace pgdba::pool {

// Defined here, where the types of their members are complete.
Client::Client() : Conn(true) {}
Client::~Client() = default;
Server::Server() : Conn(false) {}
Server::~Server() = default;

Core::Core(Host& host, Directory& directory, Ledger& ledger, const Settings& settings, StatementTable::Digest digest, size_t worker)
    : parameters_(settings.tracked), environment_(host, directory, ledger, settings, parameters_, state_, worker), digest_(digest) {}

Core::~Core() { registry_.free_all(); }

void Core::derived(Conn& for_whom, const Result<wire::ScramKeys>& keys) {
  if (for_whom.dead) return;
  if (for_whom.is_client) client_auth_.derived(static_cast<Client&>(for_whom), keys);
  else server_auth_.derived(static_cast<Server&>(for_whom), keys);
}

void Core::tidy() {
  if (!signals_.idle()) [[unlikely]] signals_.progress();
  if (!recoveries_.idle()) [[unlikely]] recoveries_.progress();
  if (registry_.has_dead()) registry_.free_dead();
}

}  // namespace pgdba::pool
