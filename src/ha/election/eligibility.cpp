#include "ha/election/eligibility.h"

#include <fmt/format.h>

#include <algorithm>

#include "ha/hooks/watchdog.h"

namespace pgdba::ha {

bool Eligibility::promotion_barred(const Step& step) const {
  return watchdog_failed(step) || step.now < barred_until_;
}

std::string Eligibility::why_barred(const Step& step) const {
  return fmt::format("not competing for the leader lock: {}",
                     watchdog_failed(step) ? kWatchdogUnusable : "the last promotion of this member was canceled");
}

bool Eligibility::postpones_election(Step& step, BootTime leader_seen_at) {
  const bool requested = step.keys().failover && !step.keys().failover->value.candidate.empty();
  if (step.config().primary_race_backoff == Duration{} || requested || step.term_is_ours() || !step.running())
    return false;
  const bool begins = leaderless_since_ <= leader_seen_at;
  if (begins) leaderless_since_ = step.now;
  if (begins || (step.answers().flush_lsn > position_ && !step.answers().streaming_from.empty())) {
    advanced_at_ = step.now;
    position_ = step.answers().flush_lsn;
  }
  const BootTime limit = leaderless_since_ + step.config().primary_race_backoff;
  if (step.now >= std::min(limit, advanced_at_ + model::adjust(step.config().timings, false).loop_wait)) return false;
  if (advanced_at_ == leaderless_since_) {
    step.say("no leader: checking whether WAL still arrives (primary_race_backoff)");
  } else {
    step.say("My ({}) wal position moved since last heart beat loop, {} seconds until leader race", step.self.name,
             std::chrono::ceil<std::chrono::seconds>(limit - step.now).count());
  }
  return true;
}

bool restored_older_timeline(Step& step) {
  if (!step.self.has_no_leader_method || !step.pg().fresh_copy || !step.running() || !step.keys().term) return false;
  if (step.answers().timeline >= step.keys().term->value.timeline) return false;
  step.say(
      "no leader: this copy has not reached the cluster's timeline; to promote it anyway, run: pgdba cluster recover");
  return true;
}

}  // namespace pgdba::ha
