// Decides whether a client's requests can run on a replica in place of the primary (docs/design/replica-reads.md).
//
// Invariant: a statement is harmless only if the current catalog shows that nothing in its reach writes, locks, leaves
// session state, or depends on the server that runs it. What is not known is not harmless.
#pragma once

#include <array>
#include <expected>
#include <map>
#include <string>
#include <string_view>

#include "pool/catalog/catalog.h"

namespace pgdba::pool {

enum class NotRouted : uint8_t {
  not_a_query,
  side_effects,
  server_dependent,
  unknown_code,
  catalog_not_current,
  incomplete,
  session_state,
  session_settings,
  no_replica,
  replica_behind,
  replica_failed,
};
inline constexpr auto kNotRoutedNames = std::to_array<std::string_view>(
    {"not_a_query", "side_effects", "server_dependent", "unknown_code", "catalog_not_current", "incomplete",
     "session_state", "session_settings", "no_replica", "replica_behind", "replica_failed"});

class HarmlessReads {
 public:
  using Verdict = std::expected<void, NotRouted>;

  // `statement` is a text in standard quoting, optionally followed by the rest of its Parse message. Definitions that
  // the current `catalog` lacks are requested from its next refresh.
  Verdict examine(std::string_view statement, bool utf8, Catalog& catalog);

 private:
  struct Hash : std::hash<std::string_view> {
    using is_transparent = void;  // NOLINT(readability-identifier-naming)
  };

  const Catalog* catalog_ = nullptr;
  uint64_t generation_ = 0;
  std::unordered_map<std::string, Verdict, Hash, std::equal_to<>> verdicts_;
};

}  // namespace pgdba::pool
