// Spreads the harmless reads of clients with pgdba.route_reads over the members (docs/design/replica-reads.md).
//
// For such a read, the client moves to a pool of that replica, and returns when it releases the server.
//
// Invariants: a replica receives only the requests that were examined, and only when it has a sample that was requested
// after they arrived. Whatever keeps a replica from running them sends the client to the primary, not an error.
#pragma once

#include "pool/servers/assignment.h"
#include "pool/servers/read_positions.h"

namespace pgdba::pool {

class ReadRouter : Component<Assignment, ReadPositions, Registry, ReplicaReads> {
 public:
  using Component::Component;
  // For an idle client of Route::primary. True: it waits for a replica.
  bool takes(Client& client, std::string_view input) {
    const bool may_route = !client.parameters->own.empty() || !client.pool->reads.defaults.route_reads.empty();
    return (may_route || counts_load_) && route(client, input);
  }
  // For such a client. True: it has left the wait.
  bool advance(Client& client);

 private:
  enum class Among : uint8_t { members, replicas, current_replicas };

  bool route(Client& client, std::string_view input);
  [[nodiscard]] std::expected<void, NotRouted> check_session(const Client& client) const;
  std::expected<size_t, NotRouted> harmless_batch(Client& client, std::string_view input) const;
  std::expected<size_t, NotRouted> least_loaded(Pool& home, Among among, const Client& client);
  bool choose_replica(Client& client, Among among);
  Pool& pool_of(Pool& home, const std::string& member);
  bool is_usable(Pool& home, const std::string& member);
  void use_primary(Client& client, NotRouted reason);

  bool counts_load_ = false;  // of all clients of the primary, once a read has been routed
};

}  // namespace pgdba::pool
