// The definitions of a database's objects by name, and everything that can be reached from a statement through them.
//
// Invariant: if reach_of() reports no missing name, its behavior includes that of every function, view, rule, policy,
// trigger, default, constraint, operator and cast that the statement can run. Two equal versions of a key mean that
// the same catalog rows define it.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <unordered_map>
#include <vector>

#include "pool/sql/behavior.h"

namespace pgdba::pool {

// All objects of one name.
struct Definition {
  Source read, write;
  Source call;  // its functions
  bool has_unary_function = false;
  bool has_stable_c_function = false, has_other_function = false;
};
using Definitions = std::unordered_map<std::string, Definition>;

// Names for properties of the whole database. The first one has only a version, and the others only a definition.
inline constexpr std::string_view kCachedSequences = " cache";
inline constexpr std::string_view kUnnamedCalls = " unnamed";      // all calls that SQL text need not show
inline constexpr std::string_view kImmutableCalls = " immutable";  // of all IMMUTABLE functions
inline constexpr std::string_view kExternalObjects = " external";  // all that can act outside the transaction

// Identifies one use of a name.
using VersionKey = uint64_t;
VersionKey version_key(std::string_view name, Use use);

inline VersionKey read_key(VersionKey key) {
  return key & ~VersionKey{7};
}
inline bool is_identity_key(VersionKey key) {
  return (key & 2U) != 0;
}
// For the key of a use: the one that changes when a table of that name is renamed or replaced.
VersionKey identity_key(VersionKey key);

// Versions of identity keys begin with the number of tables.
bool has_more_tables(int64_t before, int64_t after);

// Checksums of the catalog rows. A name that has no key runs no user-defined code.
struct Versions {
  int64_t total = 0;
  std::unordered_map<VersionKey, int64_t> by_key;
  bool complete = true;  // false: they are not known, so every name matters

  [[nodiscard]] int64_t of(VersionKey key) const;  // 0: it has no rows
  // False if the reference leads nowhere, so that its definition need not be read.
  [[nodiscard]] bool matters(const Reference& reference) const;
};

inline const Versions kUnknownVersions{.by_key = {}, .complete = false};

struct Reach {
  Behavior behavior;
  std::vector<std::pair<VersionKey, int64_t>> basis;  // the version of each key on the way
  std::vector<std::string> missing;                   // names whose definitions have to be read first

  [[nodiscard]] bool holds_for(const Versions& versions) const;
};
Reach reach_of(std::span<const Reference> roots, const Definitions& definitions, const Versions& versions);

}  // namespace pgdba::pool
