// The watchdog device, which resets the host if neither the agent nor the guardian stops a primary in time.
//
// Invariant: a keepalive that this class sends never postpones the reset beyond the primary's deadline, and it closes
// the device only in disarm().
//
// If the process exits without disarm(), the kernel closes the device (watchdog_release() in watchdog_dev.c):
// - With magic close, that counts as one more keepalive. The reset follows one timeout after the exit, which can be
//   later than the deadline.
// - Without magic close, every close stops the timer. Such a device protects only against a hang.
// In both cases, only the guardian stops the primary by the deadline.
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
  // Known only once the device has been armed, because opening it starts the timer.
  [[nodiscard]] bool lacks_magic_close() const { return lacks_magic_close_; }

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
  bool lacks_magic_close_ = false;
  bool inherited_ = false;
  BootTime deadline_{};
  BootTime expires_{};
  BootTime retry_at_{};
  std::string error_;
};

}  // namespace pgdba::agent
