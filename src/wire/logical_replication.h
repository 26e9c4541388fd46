// The logical slots and subscriptions of a primary: `consumers` and `subscriptions` in the object `pgdba` of
// GET /patroni, and in the JSON output of `pgdba status`.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "model/subscription.h"

namespace pgdba::wire {

class JsonValue;

struct SlotConsumer {
  std::string slot;
  std::string database;
  std::string state;                    // "active", "inactive" or "invalidated"
  std::optional<uint64_t> lag_bytes{};  // WAL that the consumer has not confirmed
  bool is_protected = false;            // a switchover requires a copy
  std::set<std::string> copies{};       // the members that have a usable one
  bool operator==(const SlotConsumer&) const = default;
};

struct LogicalReplication {
  std::vector<SlotConsumer> consumers;
  std::vector<model::Subscription> subscriptions;

  // A protected slot of which `member` has no usable copy; empty if there is none.
  [[nodiscard]] std::string slot_missing_on(const std::string& member) const;
  bool operator==(const LogicalReplication&) const = default;
};

JsonValue consumers_json(const LogicalReplication& logical);
JsonValue subscriptions_json(const LogicalReplication& logical);
LogicalReplication parse_logical_replication(const JsonValue& consumers, const JsonValue& subscriptions);

}  // namespace pgdba::wire
