// The order of a pool's queue: recovering clients, then the others in order of arrival.
#pragma once

#include "pool/connections.h"

namespace pgdba::pool {

// Its transaction had a server before any of the waiting ones, and the outcome of its commit may be unknown.
inline bool goes_first(const Client& client) {
  return client.recovery != nullptr || client.session.repeated;
}

// For comparison with the queues of other workers. Never 0.
inline TimePoint queued_since(const Client& client) {
  return goes_first(client) ? 1 : client.request_at;
}

}  // namespace pgdba::pool
