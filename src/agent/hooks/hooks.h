// Carries out ha::HookOrders: callbacks, pre_promote, before_stop and the watchdog (docs/callbacks.md).
//
// Invariant: neither the renewal of the lock nor an immediate stop waits for a script.
// Order of calls: status() before each step of the core, apply() after it, finish() after the last one.
#pragma once

#include <functional>

#include "agent/hooks/callback_events.h"
#include "agent/hooks/script.h"
#include "agent/hooks/watchdog.h"
#include "conf/agent_settings.h"
#include "model/condition.h"

namespace pgdba::agent {

class Hooks {
 public:
  // `settings` is read at each use, so that a reload takes effect. `changed` requests a step of the core.
  Hooks(net::Loop& loop, const conf::AgentSettings& settings, std::function<void()> changed)
      : loop_(loop), settings_(settings), changed_(std::move(changed)), callbacks_(loop), reload_callbacks_(loop) {}

  void inherit_primary();
  ha::HookStatus status(Duration ttl);
  // `files_loaded`: PostgreSQL has the newest configuration files.
  void apply(const ha::HookOrders& orders, bool files_loaded);
  void note_reload();
  Task<void> before_stop();
  Task<void> finish();
  Task<void> finish_without_core(bool was_primary);  // after stopping the server that a previous agent left

  [[nodiscard]] bool watchdog_failed() const { return watchdog_.state() == ha::WatchdogState::failed; }
  [[nodiscard]] model::Conditions warnings() const;

 private:
  Task<void> pre_promote(uint64_t run);
  void call(ScriptQueue& queue, CallbackEvent event);

  net::Loop& loop_;
  const conf::AgentSettings& settings_;
  std::function<void()> changed_;
  ha::HookOrders orders_;
  ha::HookStatus status_;
  Watchdog watchdog_;
  CallbackEvents events_;
  ScriptQueue callbacks_;
  ScriptQueue reload_callbacks_;
  std::optional<BootTime> reload_due_;
  BootTime warn_of_pre_promote_until_{};
};

}  // namespace pgdba::agent
