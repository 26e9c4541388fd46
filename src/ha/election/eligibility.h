// The local reasons for not competing for the leader lock.
//
// Invariant: they only prevent or postpone an acquisition, so no safety rule depends on them.
#pragma once

#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

// A copy from a backup may be on an abandoned timeline, where its position says nothing about its lag.
bool restored_older_timeline(Step& step);

class Eligibility {
 public:
  [[nodiscard]] bool promotion_barred(const Step& step) const;
  [[nodiscard]] std::string why_barred(const Step& step) const;
  // primary_race_backoff: WAL that still arrives suggests that the primary has only lost its connection to etcd.
  bool postpones_election(Step& step, BootTime leader_seen_at);

  void bar_promotion_until(BootTime until) { barred_until_ = until; }
  // This member has released the lock, and leaves it to others for a while.
  void stand_back_until(BootTime until) { stands_back_until_ = until; }
  [[nodiscard]] BootTime stands_back_until() const { return stands_back_until_; }
  [[nodiscard]] bool stands_back(const Step& step) const { return step.now < stands_back_until_; }

 private:
  BootTime barred_until_{};  // after a canceled promotion
  BootTime stands_back_until_{};
  BootTime leaderless_since_{};  // the remaining fields are for primary_race_backoff
  BootTime advanced_at_{};
  Lsn position_;
};

}  // namespace pgdba::ha
