// The session on one server. Each part uses only those before it.
#pragma once

#include "pool/session/session_settings.h"
#include "pool/session/session_tracker.h"

namespace pgdba::pool {

struct ServerSession : SessionState {
  using SessionState::SessionState;

  FunctionCalls calls{server_, *this};
  SequenceValues sequences{server_, *this, calls};
  SessionReset reset{server_, *this, sequences};
  SessionTracker tracker{server_, *this, calls, sequences, reset};
  StartupResets resets{server_, *this};
  SessionSettings settings{server_, *this, resets};
};

}  // namespace pgdba::pool
