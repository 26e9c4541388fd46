// The shared advisory lock that the pooler takes in each logical replication session. The agent finds it in pg_locks,
// and so distinguishes a consumer that the pooler protects from one that is connected directly.
#pragma once

#include <cstdint>

namespace pgdba::wire {

inline constexpr std::int32_t kLogicalStreamLockClass = 1885823842;   // "pgdb"
inline constexpr std::int32_t kLogicalStreamLockObject = 1819240297;  // "logi"

}  // namespace pgdba::wire
