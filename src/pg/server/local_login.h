// Classifies the errors of a login. Server::connect() is implemented beside it.
#pragma once

#include "base/error.h"

namespace pgdba::pg {

// The server works, but a role, a privilege, a database or a connection limit keeps the session out. This relies on
// lc_messages = C, which the agent sets.
bool is_access_refusal(const Error& error);

}  // namespace pgdba::pg
