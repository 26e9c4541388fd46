// The server's phase and role, from which the agent derives the operator's callbacks.
//
// Invariant: a role is reported only once it has settled. Everything in between is `changing`.
#pragma once

#include "ha/step/step.h"

namespace pgdba::ha {

// `restarts`: a restart was requested. `unmanaged`: see ExternalServer.
ServerReport report_server(const Step& step, bool holds_lock, bool restarts, bool unmanaged);

}  // namespace pgdba::ha
