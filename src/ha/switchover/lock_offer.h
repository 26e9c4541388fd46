// The leader's writes of the `switchover` key that offer the lock to a candidate, or cancel the offer.
//
// Invariant (S1, H2): either the candidate takes the lock in a transaction that compares this key, or the leader
// cancels the offer by compare-and-swap before it starts its server again. An unanswered offer counts as one that
// stands.
#pragma once

#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class LeaderLock;

// The record that this member has published in the newest term, if it has that state; otherwise null.
const model::Switchover* own_switchover(const Step& step, model::Switchover::State state);

class LockOffer {
 public:
  explicit LockOffer(const LeaderLock& lock) : lock_(lock) {}

  void completed(const Finished& finished);
  [[nodiscard]] Txn publication(const Step& step, const model::Switchover& record) const;
  // An offer that no drain has preceded.
  void make_unplanned(Step& step, const std::string& to, Lsn wal_end, const std::string& for_history,
                      const std::string& why) const;
  // Returns true once no switchover of this member is open.
  // `blocked`: the cause is an open transaction.
  bool cancel(Step& step, const std::string& why, bool blocked = false) const;
  // Precedes every start as a primary. Cancels an offer, and returns true once no candidate can take the lock.
  bool none_stands(Step& step) const;

  void begin_tenure() { unanswered_ = made_after_crash_ = false; }
  // The primary is being stopped as planned, and the offer is still to be made.
  void prepare() { planned_at_ = {}; }
  // When the last planned stop was complete; 0 after prepare().
  [[nodiscard]] BootTime planned_at() const { return planned_at_; }
  void note_planned_stop(BootTime now) { planned_at_ = now; }
  // There is one offer for each crash.
  void note_crash() { made_after_crash_ = false; }
  void note_offer_after_crash() { made_after_crash_ = true; }
  [[nodiscard]] bool made_after_crash() const { return made_after_crash_; }

 private:
  const LeaderLock& lock_;

  bool unanswered_ = false;
  bool made_after_crash_ = false;
  BootTime planned_at_{};
};

}  // namespace pgdba::ha
