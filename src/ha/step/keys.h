// Shorthand for the comparisons and writes of etcd transactions.
#pragma once

#include <optional>
#include <string>
#include <utility>

#include "ha/action.h"

namespace pgdba::ha {

// The cause of a term that only recreates the cluster's keys. Its leader releases the lock at once.
inline constexpr const char* kOnlyKeys = "keys";
// The cause of a term whose leader is a standby leader.
inline constexpr const char* kStandbyTerm = "standby";

// The number of timeline records that one transaction recreates. etcd allows 128 operations in a transaction.
inline constexpr uint32_t kTimelinesWritten = 64;

inline model::Key key_of(model::KeyKind kind) {
  return {kind, {}};
}

inline model::Key timeline_key(uint32_t timeline) {
  return {model::KeyKind::timeline, std::to_string(timeline)};
}

// Revision 0 requires that the key is absent.
inline Compare at_revision(model::KeyKind kind, model::Revision mod, std::string name = {}) {
  return {{kind, std::move(name)}, Compare::What::mod, mod};
}

inline Compare absent(model::KeyKind kind) {
  return {key_of(kind), Compare::What::create, 0};
}

template <class T>
Compare unchanged(model::KeyKind kind, const std::optional<model::Keyed<T>>& key) {
  return at_revision(kind, key ? key->mod : 0);
}

template <class T>
Write put(model::KeyKind kind, T value, model::LeaseId lease = 0) {
  return {key_of(kind), std::move(value), lease};
}

}  // namespace pgdba::ha
