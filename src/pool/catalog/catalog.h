// What one worker knows about the definitions in one database (docs/design/function-calls.md).
//
// Invariant: the definitions and summaries are those of versions(), or newer. They are current only for one second
// after the server has confirmed these versions, and not after DDL has passed through this pooler.
#pragma once

#include <atomic>
#include <chrono>
#include <limits>
#include <memory>

#include "pool/catalog/definitions.h"

namespace pgdba::pool {

struct Summary : Reach {
  bool stable_c_only = false;  // every function of this name is compiled and not volatile
};
using SummaryRef = std::shared_ptr<const Summary>;

// Unlike version_key(), it tells a call from other uses.
inline VersionKey summary_key(const Reference& reference) {
  return version_key(reference.name, reference.use) | (reference.call == Call::none    ? 0U
                                                       : reference.call == Call::field ? 4U
                                                                                       : 2U);
}

class Catalog {
 public:
  // Times are in microseconds.
  static constexpr int64_t kNever = std::numeric_limits<int64_t>::max(), kLifetime = 1'000'000;

  // `ddl_count` counts the transactions with DDL that have passed through any worker.
  explicit Catalog(const std::atomic<uint64_t>& ddl_count) : ddl_count_(ddl_count) {}

  [[nodiscard]] uint64_t ddl_count() const { return ddl_count_.load(std::memory_order_acquire); }
  [[nodiscard]] bool known() const { return generation_ != 0; }
  [[nodiscard]] bool has_seen_all_ddl() const { return seen_ddl_ == ddl_count(); }
  [[nodiscard]] bool is_current(int64_t now) const {
    return known() && now < confirmed_at_ + kLifetime && has_seen_all_ddl();
  }
  [[nodiscard]] int64_t confirmed_at() const { return confirmed_at_; }
  [[nodiscard]] uint64_t generation() const { return generation_; }  // grows when the versions change
  [[nodiscard]] const Versions& versions() const { return versions_; }
  // True if these keys had their versions at that time already, and no table of their names has been replaced since.
  [[nodiscard]] bool predates(const Reach& reach, int64_t time) const;

  // The result of a query that was sent at `sent_at`, when ddl_count() was `ddl`.
  void confirm(int64_t sent_at, uint64_t ddl);
  void replace_versions(Versions versions, int64_t now);
  void add(Definitions definitions);
  void forget_definitions();

  // Null: some definitions are missing.
  const SummaryRef* summary_of(const Reference& reference);
  [[nodiscard]] Reach reach(const References& references) const {
    return reach_of(references, definitions_, versions_);
  }

  // The state of CatalogReader.
  struct Schedule {
    int64_t due_at = kNever;
    int64_t needed_until = 0;  // calls are expected
    int64_t cost = 0;          // how long the query for the versions takes
    int64_t stamp = 0;         // of the versions
    int running = 0;
  } schedule;

 private:
  void forget(const std::vector<VersionKey>& changed);

  const std::atomic<uint64_t>& ddl_count_;
  uint64_t seen_ddl_ = 0, generation_ = 0;
  int64_t confirmed_at_ = 0;
  Versions versions_;
  int64_t unchanged_since_ = 0;  // for keys that are not in changed_at_
  std::unordered_map<VersionKey, int64_t> changed_at_;
  Definitions definitions_;
  std::unordered_map<VersionKey, SummaryRef> summaries_;
};

}  // namespace pgdba::pool
