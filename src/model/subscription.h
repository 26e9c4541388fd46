// A logical replication subscription of this cluster, as its primary shows it.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

namespace pgdba::model {

struct Subscription {
  uint32_t oid = 0;
  std::string name;
  std::string database;
  bool enabled = false;
  bool synchronous = false;  // its commits wait until the synchronous standbys have flushed them
  bool running = false;      // its apply worker exists
  // From the sending of the last message to its receipt, by the clocks of both servers. Absent without a worker.
  std::optional<int64_t> lag_ms{};
  std::optional<int64_t> errors{};  // of apply and table synchronization; absent before PostgreSQL 15
  bool operator==(const Subscription&) const = default;
};

}  // namespace pgdba::model
