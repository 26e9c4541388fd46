// Reads the two clocks of base/time.h. The shells read them here and pass `now` on.
#pragma once

#include <cstdint>

#include "base/time.h"

namespace pgdba::os {

BootTime boot_now();  // CLOCK_BOOTTIME: monotonic, counts suspend
WallTime wall_now();  // CLOCK_REALTIME: for people and history only
int64_t boot_now_us();  // the pooling core counts in plain microseconds

}  // namespace pgdba::os
