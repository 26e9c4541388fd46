// What the core and its agent exchange about the operator's scripts and the watchdog.
//
// These are states rather than actions: each decision says what must be running, and the agent ends everything else.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/time.h"
#include "model/names.h"

namespace pgdba::ha {

enum class WatchdogState {
  unused,    // off, or optional and unusable
  disarmed,  // or it would expire after the deadline
  armed,
  failed,  // required and unusable
};

struct HookStatus {
  bool has_pre_promote = false;
  Duration before_stop_timeout{};  // zero without that script
  uint64_t finished_run = 0;       // of pre_promote
  std::string run_error;           // empty: that run succeeded
  WatchdogState watchdog = WatchdogState::unused;
  std::optional<BootTime> stop_by;  // a primary that is stopped later risks a reset of the host
};

// The input for callbacks.
struct ServerReport {
  enum class Phase { changing, running, restarting, stopped, crashed, killed };
  Phase phase = Phase::changing;
  model::Role role = model::Role::replica;  // if it is running
  bool holds_lock = false;
};

struct HookOrders {
  uint64_t pre_promote_run = 0;               // 0: the script must not be running
  std::optional<BootTime> watchdog_deadline;  // the watchdog must expire by then; nullopt disarms it
  bool stop_is_urgent = false;                // a stop must not wait for before_stop
  ServerReport server;
};

}  // namespace pgdba::ha
