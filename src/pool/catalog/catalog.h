// What one worker knows about the definitions in one database (docs/design/function-calls.md).
//
// Invariant: the definitions and summaries are those of versions(), or newer. They and the survey are current only for
// a short time after the server has confirmed these versions, and not after DDL has passed through this pooler.
#pragma once

#include <atomic>
#include <chrono>
#include <limits>
#include <memory>
#include <optional>
#include <utility>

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

struct DatabaseFacts {
  bool caches_sequences = false;         // a sequence has CACHE above 1; false while that is not known
  bool immutable_reads_session = false;  // an IMMUTABLE function can read a setting or the role; true while not known
};

// What the definitions of a whole database can do.
struct Survey {
  Behavior unnamed;  // of kUnnamedCalls
  bool immutable_reads_session = true;

  [[nodiscard]] bool needs_texts() const {
    return unnamed.may_leave_state() || unnamed.may_change_parsing() || unnamed.reads_changes;
  }
};

// The transactions with DDL that have passed through any worker, and those of them with Ddl::code.
struct DdlCounts {
  uint64_t all = 0, code = 0;
};

class Catalog {
 public:
  // Times are in microseconds.
  static constexpr int64_t kNever = std::numeric_limits<int64_t>::max(), kLifetime = 1'000'000;

  Catalog(const std::atomic<uint64_t>& all_ddl, const std::atomic<uint64_t>& code_ddl)
      : all_ddl_(all_ddl), code_ddl_(code_ddl) {}

  [[nodiscard]] DdlCounts ddl_counts() const {
    return {all_ddl_.load(std::memory_order_acquire), code_ddl_.load(std::memory_order_acquire)};
  }
  [[nodiscard]] bool known() const { return generation_ != 0; }
  // No client should wait for its versions.
  [[nodiscard]] bool is_large() const { return versions_.by_key.size() > kLarge; }
  [[nodiscard]] bool has_seen_all_ddl() const { return validity_.ddl.all == ddl_counts().all; }
  [[nodiscard]] bool has_seen_code_ddl() const { return validity_.ddl.code == ddl_counts().code; }
  // It may lack new tables, but nothing that calls a function.
  [[nodiscard]] bool knows_code(int64_t now) const { return holds(validity_, now); }
  [[nodiscard]] bool is_current(int64_t now) const { return knows_code(now) && has_seen_all_ddl(); }
  // Null: it is not current.
  [[nodiscard]] const Survey* survey(int64_t now) const { return holds(survey_validity_, now) ? &survey_ : nullptr; }
  [[nodiscard]] const Survey& last_survey() const { return survey_; }
  [[nodiscard]] bool needs_survey() const { return survey_generation_ != generation_; }
  [[nodiscard]] DatabaseFacts facts(int64_t now) const {
    return {caches_sequences_, survey(now) == nullptr || survey_.immutable_reads_session};
  }
  [[nodiscard]] uint64_t generation() const { return generation_; }  // grows when the versions change
  [[nodiscard]] const Versions& versions() const { return versions_; }
  // True if these keys had their versions at that time already, and no table of their names has been replaced since.
  [[nodiscard]] bool predates(const Reach& reach, int64_t time) const;

  // The result of a query that was sent when ddl_counts() was `ddl`.
  void confirm(DdlCounts ddl, int64_t expires_at);
  void replace_versions(Versions versions, int64_t now);
  void replace_survey(Survey survey);  // current from the next confirm() on
  void add(Definitions definitions);
  // Without knows_code(), session checks share these definitions, which belong to no versions.
  std::shared_ptr<Definitions> interim_definitions(int64_t now);

  // The next refresh reads the definitions that these names reach.
  void request(Reference reference);
  References take_requested() { return std::exchange(requested_, {}); }

  // Null: some definitions are missing.
  const SummaryRef* summary_of(const Reference& reference);
  [[nodiscard]] Reach reach(const References& references) const {
    return reach_of(references, definitions_, versions_);
  }

  // The state of CatalogReader.
  struct Schedule {
    int64_t due_at = 0;
    int64_t rests_until = 0;   // also after DDL
    int64_t needed_until = 0;  // transactions are expected
    int64_t began_at = 0;      // of the last reading
    int64_t cost = 0;          // how long it takes to confirm the versions
    int64_t stamp = 0;         // of the versions
    bool running = false;
  } schedule;

 private:
  static constexpr size_t kLarge = 5000;

  struct Validity {
    int64_t expires_at = std::numeric_limits<int64_t>::min();
    DdlCounts ddl;
  };

  // It does not expire while it is being renewed.
  [[nodiscard]] bool holds(const Validity& validity, int64_t now) const {
    return (schedule.running ? schedule.began_at : now) < validity.expires_at && validity.ddl.code == ddl_counts().code;
  }
  void forget(const std::vector<VersionKey>& changed);

  const std::atomic<uint64_t>&all_ddl_, &code_ddl_;
  uint64_t generation_ = 0, survey_generation_ = 0;
  Validity validity_, survey_validity_, interim_validity_;
  Survey survey_;
  bool caches_sequences_ = false;
  std::shared_ptr<Definitions> interim_;
  Versions versions_;
  int64_t unchanged_since_ = 0;  // for keys that are not in changed_at_
  std::unordered_map<VersionKey, int64_t> changed_at_;
  Definitions definitions_;
  References requested_;
  std::unordered_map<VersionKey, SummaryRef> summaries_;
};

}  // namespace pgdba::pool
