// Derives on_start, on_stop, on_restart and on_role_change from the successive states of the server.
//
// Invariant: a server that was announced as a leader and no longer is one causes an event, however it ended.
#pragma once

#include <optional>

#include "ha/hooks.h"

namespace pgdba::agent {

struct CallbackEvent {
  const char* action;
  model::Role role;
};

class CallbackEvents {
 public:
  // The previous agent ran a primary and did not see it stop.
  void inherit_primary() { inherited_primary_ = true; }
  // `idle`: no earlier callback is still running.
  std::optional<CallbackEvent> next(const ha::ServerReport& server, bool idle);
  [[nodiscard]] std::optional<model::Role> running_role() const {
    return phase_ == Phase::running ? role_ : std::nullopt;
  }

 private:
  using Phase = ha::ServerReport::Phase;
  std::optional<CallbackEvent> now_running(model::Role role);

  Phase phase_ = Phase::stopped;
  std::optional<model::Role> role_;  // as last announced
  bool inherited_primary_ = false;
};

}  // namespace pgdba::agent
