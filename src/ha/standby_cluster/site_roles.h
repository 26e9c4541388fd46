// Decides the promotion and demotion of a site. docs/design/sites.md explains the rules.
//
// Invariant (X1-X4): without `force`, at most one site is writable, and a promotion loses no acknowledged write.
// Invariant (X5, X6): of two primary sites that can reach each other, exactly one is superseded.
// Invariant (X7): WAL that only this site has is released for a rewind only by a step that saves it.
// Invariant (X8): a primary stops when it learns of a later promotion, even if its demotion is stored but unfinished.
//
// The caller reads `own` before it requests `other`, and stores a state only if the configuration is still the one
// that `own` was read from. It then starts over, so an operation can be interrupted after any step.
#pragma once

#include "model/site.h"

namespace pgdba::ha {

// Only tests switch a rule off.
struct SiteRules {
  bool x1_other_stopped = true;
  bool x2_confirmed_report = true;
  bool x3_announce_first = true;
  bool x4_all_wal = true;
  bool x5_yield_to_later = true;
  bool x6_distinct_generations = true;
  bool x7_save_first = true;
  bool x8_stop_demoted_primary = true;
};

struct SiteStep {
  enum class Kind {
    done,
    wait,
    refuse,
    store,  // `state`
    save,   // the WAL after `fork`, and then store `state`
  };
  Kind kind = Kind::done;
  std::string reason = {};
  std::string hint = {};
  model::SiteState state = {};
  Lsn fork = {};
};

using OtherSite = std::optional<model::SiteReport>;  // nullopt: unreachable

// The position up to which two servers have the same WAL.
Lsn common_wal_end(const model::WalPath& one, const model::WalPath& other);

// The state after learning that of the other site, which may be stale. It never makes a site writable.
model::SiteState after_report(model::SiteState own, const model::SiteState& other, const SiteRules& rules = {});

// Whether this member must act as on a superseded site, which overrides a pause. `other_promotion` is the highest
// generation in which the other site was seen as the primary site.
bool must_stop_demoted_primary(const model::SiteReport& own, int64_t other_promotion, const SiteRules& rules = {});

// In a pause, the agents do not act on a stored role, so neither function stores one.
SiteStep next_promotion_step(const model::SiteReport& own, const OtherSite& other, bool force,
                             const SiteRules& rules = {});
SiteStep next_demotion_step(const model::SiteReport& own, const OtherSite& other, bool force,
                            const SiteRules& rules = {});

}  // namespace pgdba::ha
