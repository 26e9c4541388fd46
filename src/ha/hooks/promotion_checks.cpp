#include "ha/hooks/promotion_checks.h"

#include <fmt/format.h>

#include <algorithm>
#include <tuple>

#include "ha/election/eligibility.h"
#include "ha/election/preference.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/hooks/watchdog.h"
#include "ha/lock/leader_lock.h"
#include "ha/member/local_server.h"
#include "ha/slots/slot_keeper.h"
#include "ha/step/postgres.h"
#include "ha/step/timelines.h"
#include "ha/switchover/lock_offer.h"

namespace pgdba::ha {

constexpr Duration kWatchdogStep = 500ms;     // the agent sends keepalives only when the core runs
constexpr Duration kSuccessorCatchesUp = 5s;  // after a canceled promotion

bool PromotionChecks::await_watchdog(Step& step) {
  if (watchdog_failed(step) || canceled()) {
    cancel(step, kWatchdogUnusable);
    return false;
  }
  current_.awaits_watchdog = true;
  if (step.view.hooks.watchdog != WatchdogState::disarmed && !watchdog_expires_soon(step)) return true;
  step.say_more(": activating the watchdog");
  return false;
}

bool PromotionChecks::await_pre_promote(Step& step) {
  if (!step.view.hooks.has_pre_promote) return true;
  if (current_.run == 0) current_.run = ++runs_;
  if (runs_pre_promote(step)) {
    step.say_more(": running pre_promote");
    slots_.maintain(step, true);
    return false;
  }
  if (step.view.hooks.run_error.empty() || !step.rules.k1_pre_promote) return true;
  cancel(step, step.view.hooks.run_error);
  return false;
}

bool PromotionChecks::runs_pre_promote(const Step& step) const {
  return current_.run != 0 && current_.run != step.view.hooks.finished_run;
}

void PromotionChecks::cancel(Step& step, const std::string& why) {
  if (!canceled()) {
    current_.failure = why;
    current_.failed_at = step.now;
  }
  give_up(step);
}

void PromotionChecks::give_up(Step& step) {
  step.say("the promotion is canceled: " + current_.failure);
  eligibility_.bar_promotion_until(step.now + step.budgets.ttl);
  if (!step.stopped() && server_.may_write()) return stop_now(step, step.state());
  if (server_.may_write() || !step.local_ready() || !step.dcs_ready() || (step.stopped() && !step.pg().all_dead))
    return;
  if (etcd_.switchover_open(step) && step.keys().switchover->value.state == model::Switchover::State::stopped) return;
  if (!offer_.cancel(step, "the candidate did not take over") || offer_lock_to_standby(step)) return;
  lock_.release(step, step.state());
}

// Releasing the lock is not sufficient in quorum mode: this member is no longer a voter, so an election would need the
// failed primary. Returns true if an offer was made, or may become possible.
bool PromotionChecks::offer_lock_to_standby(Step& step) {
  const auto own = own_position(step);
  if (!step.running() || !own || step.wal_may_be_incomplete()) return false;
  slots_.maintain(step, true);
  bool waiting = false;
  std::set<std::tuple<uint32_t, int, bool, std::string>> candidates;
  for (const auto& [name, key] : step.keys().members) {
    const model::Member& member = key.value;
    if (name == step.self.name || !member.runs_pgdba() || !member.tags.may_lead() || member.leaving_sync) continue;
    if ((step.sync_wanted() && member.tags.nosync) || current_.offered_to.contains(name)) continue;
    if (!member.lost_timeline.empty()) continue;  // D6
    step.probe(name, 100ms);
    const Peer* peer = step.peer(name);
    const bool responded = peer != nullptr && peer->asked_at >= current_.failed_at;
    if (responded && (!peer->api_answered || peer->is_primary || !peer->may_lead)) continue;
    if (!responded || !peer->running || peer->timeline != own->timeline || peer->position < own->lsn) {
      waiting = true;
      continue;
    }
    // A later timeline marks a member whose own promotion was canceled. Such members are tried last.
    uint32_t last_attempt = 0;
    for (auto later = step.keys().timelines.upper_bound(own->timeline); later != step.keys().timelines.end(); ++later) {
      if (later->second.value.node == name) last_attempt = later->first;
    }
    const Preference preference = preference_of(step, name);
    candidates.emplace(last_attempt, -preference.priority, !preference.has_slot_copies, name);
  }
  waiting = waiting && step.now < current_.failed_at + kSuccessorCatchesUp;
  if (candidates.empty() || (waiting && std::get<uint32_t>(*candidates.begin()) != 0)) return waiting;
  const std::string& successor = std::get<std::string>(*candidates.begin());
  current_.offered_to.insert(successor);
  offer_.make_unplanned(step, successor, own->lsn,
                        fmt::format("failover: the promotion of {} was canceled", step.self.name),
                        fmt::format("{} has all local WAL", successor));
  return true;
}

HookOrders PromotionChecks::orders(Step& step, const Conditions& conditions) {
  const bool paused = step.has_keys() && step.paused();
  const bool promotes = step.has_keys() && conditions.held_until && !lock_.vanished() && !paused &&
                        !conditions.shuts_down && !step.of_remote_primary() && !canceled();
  if (!promotes || !step.view.hooks.has_pre_promote) current_.run = 0;
  if (!promotes || server_.may_write() || watchdog_expires_soon(step)) current_.awaits_watchdog = false;
  const bool backends_remain = watchdog_deadline_ && step.stopped() && !step.pg().all_dead;  // G1
  if (paused || !(conditions.guardian_armed || current_.awaits_watchdog || backends_remain)) {
    watchdog_deadline_.reset();
  } else if (conditions.held_until) {
    watchdog_deadline_ = conditions.held_until;
  }
  if (const auto& stop_by = step.view.hooks.stop_by; stop_by && step.now < *stop_by)
    step.wake(std::min(step.now + kWatchdogStep, *stop_by));
  HookOrders result;
  result.pre_promote_run = current_.run;
  result.watchdog_deadline = watchdog_deadline_;
  return result;
}

}  // namespace pgdba::ha
