#include "os/clock.h"

#include <ctime>

namespace pgdba::os {

BootTime boot_now() {
  timespec now{};
  clock_gettime(CLOCK_BOOTTIME, &now);
  return BootTime(std::chrono::seconds(now.tv_sec) + std::chrono::nanoseconds(now.tv_nsec));
}

int64_t boot_now_us() { return std::chrono::duration_cast<std::chrono::microseconds>(boot_now().time_since_epoch()).count(); }

WallTime wall_now() {
  return std::chrono::time_point_cast<std::chrono::microseconds>(std::chrono::system_clock::now());
}

}  // namespace pgdba::os
