// The watchdog device, which resets the host if neither the agent nor the guardian stops a primary in time.
//
// Invariant: a keepalive never postpones the reset beyond the primary's deadline. Only disarm() stops the timer, so it
// keeps running if the process exits.
#pragma once

#include <optional>
#include <string>

#include "conf/hook_settings.h"
#include "ha/hooks.h"
#include "os/files.h"

namespace pgdba::agent {

class Watchdog {
 public:
  void configure(const conf::WatchdogSettings& settings, Duration ttl);
  // The previous agent ran a primary, so the timer may be running.
  void inherit() { inherited_ = true; }
  // Arms the device or sends a keepalive. Without a deadline, only checks that the device is available.
  void maintain(std::optional<BootTime> deadline);
  void disarm();

  [[nodiscard]] ha::WatchdogState state() const;
  [[nodiscard]] std::optional<BootTime> stop_by() const;
  [[nodiscard]] std::string problem() const;  // empty: none

 private:
  using Seconds = std::chrono::seconds;
  [[nodiscard]] bool required() const { return settings_.mode == conf::WatchdogSettings::Mode::required; }
  [[nodiscard]] Result<void> check_available() const;
  Result<void> keep_alive(BootTime deadline);
  Result<void> open_device();
  Result<void> set_timeout(Seconds timeout);
  Result<void> send(std::string_view bytes);

  conf::WatchdogSettings settings_;
  Seconds ttl_{};
  Seconds timeout_{};    // from ttl and safety_margin
  Seconds requested_{};  // shorter while the deadline is closer than timeout_
  Seconds granted_{};    // by the driver
  Duration stop_reserve_{};
  os::Fd device_;
  bool adjustable_ = true;
  bool inherited_ = false;
  BootTime deadline_{};
  BootTime expires_{};
  BootTime retry_at_{};
  std::string error_;
};

}  // namespace pgdba::agent
