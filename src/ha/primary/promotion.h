// Makes the lock holder's server a primary, by a promotion or by a start.
//
// Invariant (W7): the server leaves recovery only while the lock is confirmed, and with a synchronous_standby_names
// under which no commit is acknowledged that the next election could miss. Clients are blocked until Primary admits
// them.
//
// Invariant (R1): it writes only on the timeline that its term has reserved.
//
// Invariant (L6): while the configuration names a remote primary, the cluster is demoted instead.
#pragma once

#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class LeaderLock;
class LocalServer;
class LockOffer;
class Primary;
class PromotionChecks;
class SlotKeeper;
class StandbyTerm;
class SyncKeeper;
class Tenure;
class UnusedTimelines;

class Promotion {
 public:
  Promotion(const LeaderLock& lock, const LocalServer& server, Tenure& tenure, PromotionChecks& checks,
            LockOffer& offer, SyncKeeper& sync, SlotKeeper& slots, UnusedTimelines& unused_timelines, Primary& primary,
            StandbyTerm& standby_term)
      : lock_(lock),
        server_(server),
        tenure_(tenure),
        checks_(checks),
        offer_(offer),
        sync_(sync),
        slots_(slots),
        unused_timelines_(unused_timelines),
        primary_(primary),
        standby_term_(standby_term) {}

  void completed(const Finished& finished);
  // The first start, the return of the last leader, or the promotion of a standby.
  void become_primary(Step& step);
  // Starts a stopped server on its current timeline.
  void start_as_primary(Step& step, const std::string& why);
  // The second half of a requested restart.
  void start_again(Step& step);

  void begin_tenure() { attempt_ = {}; }
  [[nodiscard]] bool in_progress() const { return attempt_.requested; }

 private:
  struct Attempt {
    bool requested = false;
    BootTime since{};
    uint64_t incarnation = 0;
    bool failed = false;  // the lock is released once the server has stopped
  };

  bool lock_allows_primary(Step& step);
  void begin_timeline(Step& step);
  void promote(Step& step, const model::PgConfig& want);

  const LeaderLock& lock_;
  const LocalServer& server_;
  Tenure& tenure_;
  PromotionChecks& checks_;
  LockOffer& offer_;
  SyncKeeper& sync_;
  SlotKeeper& slots_;
  UnusedTimelines& unused_timelines_;
  Primary& primary_;
  StandbyTerm& standby_term_;

  Attempt attempt_;
};

}  // namespace pgdba::ha
