// The keeper sets this tag on a server that runs again after it was removed from the cluster.
#pragma once

namespace pgdba::wire {

inline constexpr const char* kRemovedTag = "pgdba_removed";

}  // namespace pgdba::wire
