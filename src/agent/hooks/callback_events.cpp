#include "agent/hooks/callback_events.h"

#include <utility>

namespace pgdba::agent {

std::optional<CallbackEvent> CallbackEvents::now_running(model::Role role) {
  inherited_primary_ = false;
  const Phase before = std::exchange(phase_, Phase::running);
  if (std::exchange(role_, role).value_or(role) != role) return CallbackEvent{"on_role_change", role};
  if (before == Phase::running) return std::nullopt;
  return CallbackEvent{before == Phase::restarting ? "on_restart" : "on_start", role};
}

std::optional<CallbackEvent> CallbackEvents::next(const ha::ServerReport& server, bool idle) {
  using model::Role;
  if (server.phase == Phase::running) return now_running(server.role);
  const bool down = server.phase != Phase::changing;
  if (down && std::exchange(inherited_primary_, false)) return CallbackEvent{"on_stop", Role::primary};
  if (!role_) return std::nullopt;
  const bool led = role_ == Role::primary || role_ == Role::standby_leader;
  const bool deposed = led && !server.holds_lock;
  if (down && (phase_ == Phase::running || phase_ == Phase::restarting)) {
    phase_ = server.phase == Phase::restarting && deposed ? Phase::stopped : server.phase;
    if (phase_ == Phase::restarting || (phase_ == Phase::crashed && !led)) return std::nullopt;
    return CallbackEvent{"on_stop", *role_};
  }
  // The server may never start again, and some scripts are registered only for changes of role.
  if (deposed && idle && (phase_ == Phase::crashed || phase_ == Phase::killed)) {
    role_ = Role::demoted;
    return CallbackEvent{"on_role_change", Role::demoted};
  }
  return std::nullopt;
}

}  // namespace pgdba::agent
