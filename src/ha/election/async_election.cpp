#include "ha/election/async_election.h"

#include <fmt/format.h>

#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "ha/election/acquisition.h"
#include "ha/election/cold_start.h"
#include "ha/election/eligibility.h"
#include "ha/election/failover_request.h"
#include "ha/election/former_leader.h"
#include "ha/election/last_primary.h"
#include "ha/election/leader_watch.h"
#include "ha/election/preference.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/etcd/outdated_etcd.h"
#include "ha/lock/failsafe_consent.h"
#include "ha/member/local_server.h"
#include "ha/step/recorded_positions.h"
#include "ha/step/timelines.h"

namespace pgdba::ha {

static std::string last_leader(const Step& step) {
  return step.keys().term ? step.keys().term->value.leader : "";
}

// check_timeline. `history` is used because a term can name a timeline whose promotion never finished.
static bool on_outdated_timeline(Step& step) {
  if (!step.config().check_timeline || !step.keys().history || step.keys().history->value.empty()) return false;
  const uint32_t current = step.keys().history->value.back().timeline + 1;
  if (step.answers().timeline >= current) return false;
  step.say(
      "no leader: local timeline {} is behind the cluster's timeline {} (check_timeline); start a newer member, or "
      "run: pgdba cluster config set check_timeline=false",
      step.answers().timeline, current);
  return true;
}

// D6: the operator may have rejected this member's history, whatever its position.
static bool awaits_forced_leader(Step& step) {
  const std::string chosen = awaited_forced_leader(step);
  if (chosen.empty()) return false;
  step.say(
      "no leader: this member has not followed {0} since the forced recovery; start {0}, or run: pgdba cluster recover",
      chosen);
  return true;
}

void AsyncElection::compete(Step& step) {
  step.say("no leader: racing for the lock");
  step.observe(50ms);
  const std::string old = last_leader(step);
  const bool may_run =
      !step.lock_was_released() && old != step.self.name && !step.has_voters() && last_primary_.may_run(step, old);
  if (last_primary_.responded_as_primary(step.now, step.budgets.ttl)) {
    step.say("no leader: {} is still a primary", last_primary_.name());
    step.report("primary_without_agent", last_primary_.name());
  }
  if (!is_ready(step)) return;
  step.probe_all(300ms);
  if (!lock_has_expired(step) || may_run || request_.defers_to_candidate(step)) return;
  const bool requested = requested_candidate(step) == step.self.name;
  if (!requested && (on_outdated_timeline(step) || awaits_forced_leader(step))) return;
  const bool replaces_older_copy = last_leader_is_behind(step, etcd_);
  if (replaces_older_copy ? awaits_positions(step, etcd_) : defers_to_last_leader(step, etcd_)) return;
  if (!requested && !has_recorded_wal(step, replaces_older_copy)) return;
  if (!requested && step.keys().status &&
      lag_bytes(step.keys().status->value.optime, step.answers().flush_lsn) > step.config().maximum_lag_on_failover) {
    return step.say("no leader: this member's replication lag is too high");
  }
  if (!is_best_member(step, requested)) return;
  Txn txn = leader_absent_and_sync_unchanged(step);
  consume_failover_request(step, txn);
  Claim claim{"lease", "this is the healthiest reachable member", acquisition_.next_timeline(step)};
  if (step.has_voters()) claim.sync = sync_after(step, step.sync().leader);
  if (!step.has_voters() && step.sync_wanted() && step.sync_active()) claim.sync = {step.self.name, 0, {}};
  claim.replaces_older_copy = replaces_older_copy;
  acquisition_.note_predecessor_fate(replaces_older_copy ? old + " returned with older data"
                                                         : why_leader_is_gone(step));
  acquisition_.acquire(step, std::move(txn), claim);
}

// The last leader's data is then a part of this member's, so it has nothing that the takeover could lose.
bool AsyncElection::replaces_last_leader(Step& step) const {
  return !step.has_voters() && !etcd_.doubted(step) && last_leader_is_behind(step, etcd_);
}

bool AsyncElection::has_recorded_wal(Step& step, bool of_all_replicas) const {
  const model::RecordedPositions* recorded = recorded_positions(step);
  if (recorded == nullptr) return true;
  const model::Position own = position_on(step, step.answers().timeline, step.answers().flush_lsn);
  for (const auto& [name, lsn] : recorded->members) {
    const bool counts = name == step.self.name || (of_all_replicas && name != last_leader(step));
    if (!counts || !is_behind_record(step, own, name)) continue;
    step.say(kOlderData);
    return false;
  }
  return true;
}

bool AsyncElection::is_ready(Step& step) const {
  if (eligibility_.promotion_barred(step)) {
    server_.start_standby(step, eligibility_.why_barred(step));
    return false;
  }
  // A new copy that the leader has not confirmed yet is as good as any asynchronous standby.
  const bool doubtful = step.pg().novote && !step.pg().fresh_copy;
  if (step.dcs_ready() && step.is_standby() && step.self.tags.may_lead() && !doubtful) return true;
  if (step.stopped()) server_.start_standby(step, "no leader yet");
  if (doubtful) step.say(kDoubtfulWal);
  if (!step.self.tags.may_lead())
    step.say(
        "no leader: this member cannot be promoted (nofailover); if no other member has data, remove the tag from a "
        "member that does");
  return false;
}

bool AsyncElection::lock_has_expired(Step& step) const {
  const std::string old = last_leader(step);
  const Peer* peer = etcd_.response_without_leader(step, old);
  const bool resigned = old == step.self.name || (peer != nullptr && peer->api_answered && !peer->is_primary);
  if (step.lock_was_released() || resigned || step.has_voters()) return true;
  const bool may_be_supported =
      leader_watch_.grantor().timeout() > Duration{} && step.sync_active() && !step.sync().standbys.empty();
  if (may_be_supported && step.rules.q7_no_race_beside_lease) {
    step.say(
        "no leader: {} may still be a primary under the replica lease; enable synchronous_mode again, or run: pgdba "
        "cluster recover",
        old);
    return false;
  }
  if (!step.waits_until(etcd_.last_lease_end(step))) return true;
  step.say("no leader: waiting for the previous lease to expire");
  return false;
}

static std::string_view advantage_of(const Preference& theirs, const Preference& own) {
  if (theirs.priority > own.priority) return "a higher failover_priority";
  return theirs > own ? "a copy of every logical slot" : "less WAL to replay";
}

bool AsyncElection::is_best_member(Step& step, bool requested) const {
  int positions = 1;
  for (const auto& [name, member] : step.keys().members) {
    if (name == step.self.name || !member.value.tags.may_lead()) continue;
    const Peer* peer = step.peer(name);
    if (peer == nullptr || peer->answered_at <= etcd_.leader_seen_at()) return false;  // the probe is in progress
    if (!peer->api_answered) continue;
    if (peer->position && step.in_sync_set(name)) ++positions;
    if (peer->is_primary && !step.has_voters()) {
      step.say("no leader: {} is still a primary", name);
      return false;
    }
    if (!peer->may_lead || requested ||
        (missing_from_failsafe_key(step, name) && !missing_from_failsafe_key(step, step.self.name)))
      continue;
    if (peer->timeline < step.answers().timeline || !member.value.lost_timeline.empty()) continue;
    if (peer->position > step.answers().flush_lsn) {
      step.say("no leader: {} is ahead", name);
      return false;
    }
    // The wait is limited, because the preferred member may be unable to acquire the lock.
    const Preference theirs = preference_of(step, name), own = preference_of(step, step.self.name);
    const bool preferred = name != last_leader(step) && std::pair(theirs, member.value.replay_lsn) >
                                                            std::pair(own, std::optional(step.answers().replay_lsn));
    if (preferred && peer->position == step.answers().flush_lsn &&
        step.now < etcd_.last_lease_end(step) + step.budgets.ttl) {
      step.say("no leader: {} has the same WAL position and {}", name, advantage_of(theirs, own));
      return false;
    }
  }
  return !step.has_voters() || positions > step.sync().quorum;
}

}  // namespace pgdba::ha
