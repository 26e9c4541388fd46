// Moves a client between its own pool and that of a replica (read_router.h).
//
// Invariant: a client is in a replica's pool only while it waits for a server there, or has one.
#pragma once

#include "pool/pools/connections.h"

namespace pgdba::pool {

void visit(Client& client, Pool& replica);
void return_home(Client& client);  // no effect if it is there
// For a client whose requests the replica has not answered.
void leave_replica(Client& client, NotRouted reason);
// The same for one without a server. Its input is presented again.
void retry_on_primary(Client& client, NotRouted reason);

// Whether this server of a replica has started with the same role and database settings as those of `home`.
bool has_defaults_of(const Server& server, const Pool& home);
// Closes such a server, and sends the client to the primary.
void reject_for_visitor(Server& server, Client& client);

inline Pool& home_of(const Client& client) {
  return client.read.home != nullptr ? *client.read.home : *client.pool;
}
// The rest of a visitor's input waits until it has returned.
std::string_view examined_part(Client& client, std::string_view input);

void count_read(Pool& pool, const std::string& member);
// The session's own value, or else that of its role and database; empty if there is neither.
std::string_view read_setting(const Client& client, std::string_view name, std::string ReadDefaults::* initial);

}  // namespace pgdba::pool
