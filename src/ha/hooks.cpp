// pre_promote and the watchdog as conditions for becoming a primary, and the server's state for callbacks.
//
// Invariant (K1): a standby is promoted only after pre_promote has succeeded while this member held the lock.
// Invariant (K2): a server does not become or remain a primary without a required watchdog, except during a pause.
// Invariant (H1, H2): after a canceled promotion, the lock is offered only to a member that has all local WAL, and this
// member does not become a primary in the same tenure.
#include <fmt/format.h>

#include <algorithm>
#include <tuple>

#include "ha/impl.h"

namespace pgdba::ha {

namespace {

constexpr Duration kWatchdogStep = 500ms;     // the agent sends keepalives only when the core runs
constexpr Duration kSuccessorCatchesUp = 5s;  // after a canceled promotion
constexpr Duration kPeerWatchdogCheck = 1s;
constexpr const char* kWatchdogUnusable = "the required watchdog is not usable";

}  // namespace

bool Core::Impl::watchdog_failed() const {
  return rules.k2_required_watchdog && v->hooks.watchdog == WatchdogState::failed;
}

bool Core::Impl::peer_watchdog_failed(const std::string& name) {
  probe(name, kPeerWatchdogCheck);
  const auto peer = v->peers.find(name);
  return peer != v->peers.end() && peer->second.watchdog_failed && now < peer->second.asked_at + 2 * kPeerWatchdogCheck;
}

bool Core::Impl::promotion_barred() const {
  return watchdog_failed() || now < hooks.competes_from;
}

std::string Core::Impl::why_promotion_barred() const {
  return fmt::format("not competing for the leader lock: {}",
                     watchdog_failed() ? kWatchdogUnusable : "the last promotion of this member was canceled");
}

bool Core::Impl::watchdog_expires_soon() const {
  return v->hooks.stop_by && now >= *v->hooks.stop_by;
}

bool Core::Impl::fence_for_watchdog() {
  if (!watchdog_failed() && !watchdog_expires_soon()) return false;
  const std::string why =
      watchdog_failed() ? kWatchdogUnusable : "the leader lock is not confirmed, and the watchdog is about to expire";
  stop_now(why);
  d.state = "demoting: " + why;
  return true;
}

// Returns true if the watchdog allows the server to become a primary now.
bool Core::Impl::await_watchdog() {
  if (watchdog_failed() || !tenure.checks.failure.empty()) {
    cancel_promotion(kWatchdogUnusable);
    return false;
  }
  tenure.checks.awaits_watchdog = true;
  if (v->hooks.watchdog != WatchdogState::disarmed && !watchdog_expires_soon()) return true;
  d.state += ": activating the watchdog";
  return false;
}

// Returns true once pre_promote has succeeded.
bool Core::Impl::await_pre_promote() {
  if (!v->hooks.has_pre_promote) return true;
  if (tenure.checks.run == 0) tenure.checks.run = ++hooks.runs;
  if (runs_pre_promote()) {
    d.state += ": running pre_promote";
    keep_slots(true);
    return false;
  }
  if (v->hooks.run_error.empty() || !rules.k1_pre_promote) return true;
  cancel_promotion(v->hooks.run_error);
  return false;
}

bool Core::Impl::runs_pre_promote() const {
  return tenure.checks.run != 0 && tenure.checks.run != v->hooks.finished_run;
}

void Core::Impl::cancel_promotion(const std::string& why) {
  PromotionChecks& checks = tenure.checks;
  if (checks.failure.empty()) {
    checks.failure = why;
    checks.failed_at = now;
  }
  d.state = "the promotion is canceled: " + checks.failure;
  hooks.competes_from = now + b.ttl;
  if (!stopped() && writability.may_write) return stop_now(d.state);
  if (writability.may_write || !local_ready() || !dcs_ready() || (stopped() && !pg().all_dead)) return;
  if (switchover_open() && c().switchover->value.state == model::Switchover::State::stopped) return;
  if (!abort_switchover("the candidate did not take over") || offer_lock_to_standby()) return;
  release_lock(d.state);
}

// Releasing the lock is not sufficient in quorum mode: this member is no longer a voter, so an election would need the
// failed primary. Returns true if an offer was made, or may become possible.
bool Core::Impl::offer_lock_to_standby() {
  const auto own = own_position();
  if (!running() || !own || wal_may_be_incomplete()) return false;
  keep_slots(true);
  bool waiting = false;
  std::set<std::tuple<uint32_t, int, std::string>> candidates;
  for (const auto& [name, key] : c().members) {
    const model::Member& member = key.value;
    if (name == self.name || !member.runs_pgdba() || !member.tags.may_lead() || member.leaving_sync) continue;
    if ((sync_wanted() && member.tags.nosync) || tenure.checks.offered_to.contains(name)) continue;
    probe(name, 100ms);
    const auto found = v->peers.find(name);
    if (found == v->peers.end() || found->second.asked_at < tenure.checks.failed_at) {
      waiting = true;
      continue;
    }
    const Peer& peer = found->second;
    if (!peer.api_answered || peer.is_primary || !peer.may_lead) continue;
    if (!peer.running || peer.timeline != own->timeline || peer.position < own->lsn) {
      waiting = true;
      continue;
    }
    // A later timeline marks a member whose own promotion was canceled. Such members are tried last.
    uint32_t last_attempt = 0;
    for (auto later = c().timelines.upper_bound(own->timeline); later != c().timelines.end(); ++later) {
      if (later->second.value.node == name) last_attempt = later->first;
    }
    candidates.emplace(last_attempt, -member.tags.failover_priority, name);
  }
  waiting = waiting && now < tenure.checks.failed_at + kSuccessorCatchesUp;
  if (candidates.empty() || (waiting && std::get<uint32_t>(*candidates.begin()) != 0)) return waiting;
  const std::string& successor = std::get<std::string>(*candidates.begin());
  tenure.checks.offered_to.insert(successor);
  offer_lock(successor, own->lsn, fmt::format("failover: the promotion of {} was canceled", self.name),
             fmt::format("{} has all local WAL", successor));
  return true;
}

ServerReport Core::Impl::report_server(bool holds_lock) const {
  using Phase = ServerReport::Phase;
  const auto report = [&](Phase phase, model::Role role = model::Role::replica) {
    return ServerReport{phase, role, holds_lock};
  };
  for (const auto& [id, action] : given.pending) {
    const auto* stop = std::get_if<StopPg>(&action.body);
    if (stop != nullptr && stop->mode == StopPg::Mode::immediate) return report(Phase::killed);
  }
  if (v->cluster == nullptr || pg().measured_at < given.local_done_at) return report(Phase::changing);
  // A server that is only archiving has stopped as far as clients are concerned.
  if (stopped() || (pg().process == model::PgProcess::stopping && pg().wal_end)) {
    if (pg().exit_unexpected) return report(Phase::crashed);
    return report(orders.restart.request && !orders.shutdown ? Phase::restarting : Phase::stopped);
  }
  if (under_way<StopPg>() || under_way<Rewind>() || under_way<Clone>() || not_ours()) return report(Phase::changing);
  if (serves_unobserved() || (running() && !pg().answers->in_recovery)) {
    const bool leads = (holds_lock || paused()) && !pg().users_missing;
    return report(leads ? Phase::running : Phase::changing, model::Role::primary);
  }
  if (!running() || no_cluster()) return report(Phase::changing);
  // A standby leader acquires its lock again for each new term, which is no change of role.
  const bool leads = leader_name() == self.name && (holds_lock || now < c().as_of + b.ttl);
  const bool promotes_cluster = c().term && c().term->value.cause == "promotion";
  if (leads && !in_standby_term() && (promotes_cluster || of_remote_primary())) return report(Phase::changing);
  // As in Patroni, a copy of another cluster's member starts as a replica and then changes its role.
  const bool unconfirmed = pg().novote && !pg().fresh_copy;
  return report(Phase::running,
                leads && in_standby_term() && !unconfirmed ? model::Role::standby_leader : model::Role::replica);
}

// The last part of every step.
void Core::Impl::order_hooks() {
  PromotionChecks& checks = tenure.checks;
  const bool has_keys = v->cluster != nullptr;
  const bool holds_lock = lease.owns_lock() && !lease.lost() && now < deadline().value_or(BootTime{});
  const bool is_paused = has_keys && paused();
  const bool promotes = has_keys && holds_lock && !lease.vanished() && !is_paused && !orders.shutdown &&
                        !of_remote_primary() && checks.failure.empty();
  if (!promotes || !v->hooks.has_pre_promote) checks.run = 0;
  if (!promotes || writability.may_write || watchdog_expires_soon()) checks.awaits_watchdog = false;
  d.hooks.pre_promote_run = checks.run;

  const bool backends_remain = hooks.watchdog_deadline && stopped() && !pg().all_dead;  // G1
  if (is_paused || !(writability.guardian_armed || checks.awaits_watchdog || backends_remain)) {
    hooks.watchdog_deadline.reset();
  } else if (holds_lock) {
    hooks.watchdog_deadline = deadline();
  }
  d.hooks.watchdog_deadline = hooks.watchdog_deadline;
  if (v->hooks.stop_by && now < *v->hooks.stop_by) wake(std::min(now + kWatchdogStep, *v->hooks.stop_by));

  if (has_keys && under_way<StopPg>()) {
    std::string why;
    d.hooks.stop_is_urgent = site_superseded() || (orders.shutdown ? orders.shutdown->force : election_wanted(why));
  }
  d.hooks.server = report_server(holds_lock);
}

}  // namespace pgdba::ha
