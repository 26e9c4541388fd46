#include "pool/pools/routed_reads.h"

#include <algorithm>
#include <utility>

namespace pgdba::pool {

void visit(Client& client, Pool& replica) {
  ClientRead& read = client.read;
  read.home = std::exchange(client.pool, &replica);
  read.last_servers[0] = std::exchange(client.last_server, read.last_servers[read.slot]);
  client.visits_replica = true;
}

void return_home(Client& client) {
  ClientRead& read = client.read;
  if (!std::exchange(client.visits_replica, false)) return;
  client.pool = std::exchange(read.home, nullptr);
  read.last_servers[read.slot] = std::exchange(client.last_server, read.last_servers[0]);
}

void leave_replica(Client& client, NotRouted reason) {
  return_home(client);
  client.read.bounded = client.read.routed = false;
  ++client.pool->reads.counters.not_routed[std::to_underlying(reason)];
}

void retry_on_primary(Client& client, NotRouted reason) {
  client.unlink();
  publish(*client.pool);
  leave_replica(client, reason);
  client.read.avoids_replicas = true;
  client.state = ClientState::idle;
  client.resume();
}

bool has_defaults_of(const Server& server, const Pool& home) {
  return server.start && server.start->fingerprint == home.reads.fingerprint && !home.reads.outdated;
}

// If even a new server differs, the next one would too, so the pool is avoided for a while.
void reject_for_visitor(Server& server, Client& client) {
  constexpr std::string_view kReason = "the defaults of its role or database differ from the primary's";
  if (!server.has_served)
    server.pool->failure = Failure{.text = std::string(kReason), .sqlstate = "08006", .at = server.pool->context->now};
  server.close(kReason);
  retry_on_primary(client, NotRouted::session_settings);
}

std::string_view examined_part(Client& client, std::string_view input) {
  if (client.read.uncovered != 0) client.want_input(false);
  return input.substr(0, input.size() - std::min(input.size(), client.read.uncovered));
}

void count_read(Pool& pool, const std::string& member) {
  ++pool.reads.counters.by_member[member];
}

std::string_view read_setting(const Client& client, std::string_view name, std::string ReadDefaults::* initial) {
  const std::string* own = find_setting(client.parameters->own, name);
  return own != nullptr && !own->empty() ? *own : client.pool->reads.defaults.*initial;
}

}  // namespace pgdba::pool
