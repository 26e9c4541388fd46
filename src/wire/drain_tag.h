// A replica publishes this tag during a requested restart. Poolers then move its clients to other members.
#pragma once

namespace pgdba::wire {

inline constexpr const char* kDrainTag = "pgdba_draining";

}  // namespace pgdba::wire
