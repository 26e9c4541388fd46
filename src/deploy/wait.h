// Paces a polling loop until a deadline. The call blocks, so this is for commands, not for the event loop.
//
//   Wait wait(deadline, 50ms);
//   while (!ready()) {
//     if (!wait.more()) return give_up(...);
//   }
#pragma once

#include <string>

#include "base/time.h"
#include "deploy/progress.h"
#include "os/clock.h"

namespace pgdba::deploy {

class Wait {
 public:
  Wait(BootTime deadline, Duration interval) : Wait(deadline, interval, interval) {}
  // Polling takes processor time from services that are starting. The interval therefore grows with the time already
  // waited, and delays the result by at most a sixth of that time.
  Wait(BootTime deadline, Duration min_interval, Duration max_interval)
      : deadline_(deadline), min_interval_(min_interval), max_interval_(max_interval) {}

  void set_deadline(BootTime deadline) { deadline_ = deadline; }
  [[nodiscard]] bool expired() const { return os::boot_now() >= deadline_; }
  void sleep() const;
  // Sleeps before the next attempt. Returns false at once if the deadline has passed.
  [[nodiscard]] bool more() const;
  // Also prints "waiting: REASON": each time that `period` has passed or, without one, when the reason changes.
  [[nodiscard]] bool more(const Progress& progress, const std::string& reason, Duration period = {});

 private:
  BootTime deadline_, began_ = os::boot_now(), reported_at_ = began_;
  Duration min_interval_, max_interval_;
  std::string reported_;
};

}  // namespace pgdba::deploy
