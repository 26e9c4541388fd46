#include "deploy/wait.h"

#include <algorithm>
#include <thread>

namespace pgdba::deploy {

void Wait::sleep() const {
  std::this_thread::sleep_for(std::clamp<Duration>((os::boot_now() - began_) / 6, min_interval_, max_interval_));
}

bool Wait::more() const {
  if (expired()) return false;
  sleep();
  return true;
}

bool Wait::more(const Progress& progress, const std::string& reason, Duration period) {
  if (expired()) return false;
  if (period == Duration::zero() ? reason != reported_ : os::boot_now() >= reported_at_ + period) {
    progress.say("waiting: " + reason);
    reported_ = reason;
    reported_at_ = os::boot_now();
  }
  sleep();
  return true;
}

}  // namespace pgdba::deploy
