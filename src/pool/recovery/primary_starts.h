// Interprets the parameter pgdba.starts (docs/design/transaction-recovery.md).
//
// Invariant: pg_xact_status() is trusted only for an ID that no later start can have assigned again.
#pragma once

#include <cstdint>
#include <string_view>

namespace pgdba::pool {

enum class IdValidity : uint8_t {
  unknown,
  excluded,       // the transaction did not commit
  same_start,     // its status is valid, but a commit may not have been replicated yet
  earlier_start,  // its status is valid and final
};

// Empty if the list is.
std::string_view current_start(std::string_view starts);
// `start` is the one under which the ID was assigned.
IdValidity validity_of(uint64_t id, std::string_view start, std::string_view starts);

}  // namespace pgdba::pool
