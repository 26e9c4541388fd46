// Counts pinned clients, and keeps them within max_pinned_servers, max_db_connections and max_user_connections.
//
// Invariant: a client holds a slot from the statement that may pin it until it is known not to be pinned, so
// simultaneous statements cannot exceed a limit together. A limit has one slot fewer than connections.
#pragma once

#include "pool/pools/ledger.h"

namespace pgdba::pool {

// Lists the reasons why a client is pinned (traces.h).
std::string pins_text(uint32_t pins);
// A statement that would pin its client is refused before it runs, because what it has done cannot be undone. True: it
// has to fail with Backend::refusal.
bool refuses_pin(Client& client, const Traces& traces);
void count_pins(Client& client, uint32_t pins);
// After the session query, for at least one kind. If a function or a race pins a client beyond max_pinned_servers, it
// stays pinned, and its server counts against the pool size.
void pin(Client& client, uint32_t pins);

}  // namespace pgdba::pool
