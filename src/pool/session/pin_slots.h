// Keeps pinned clients from taking all server connections of max_db_connections or max_user_connections.
//
// Invariant: a client holds a slot from the statement that may pin it until it is known not to be pinned, so
// simultaneous statements cannot exceed a limit together. A limit has one slot fewer than connections.
#pragma once

#include <string_view>

#include "pool/ledger.h"

namespace pgdba::pool {

// Returns the error message if no slot is left. Empty: the client holds one, perhaps from an earlier call.
[[nodiscard]] std::string_view take_pin_slot(Client& client, Ledger& ledger);
void return_pin_slot(Client& client, Ledger& ledger);  // if it holds one

}  // namespace pgdba::pool
