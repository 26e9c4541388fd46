#include "ha/election/cold_start.h"

#include <optional>
#include <set>

#include "ha/election/voter.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/step/recorded_positions.h"
#include "ha/step/timelines.h"
#include "ha/waits.h"

namespace pgdba::ha {

static const Peer* response_in_term(const Step& step, const EtcdTracker& etcd, const std::string& name) {
  const Peer* peer = step.peer(name);
  return peer != nullptr && peer->api_answered && peer->asked_at >= etcd.term_seen_at(step) ? peer : nullptr;
}

// A stopped voter reports its position only in its promise.
static std::optional<model::Position> reported_position(const Step& step, const EtcdTracker& etcd,
                                                        const std::string& name) {
  const auto* promise = active_promise(step, name);
  if (promise != nullptr && promise->value.term == step.current_term()) return promise->value.position;
  const Peer* peer = response_in_term(step, etcd, name);
  if (peer == nullptr || !peer->position) return std::nullopt;
  return position_on(step, peer->timeline, *peer->position);
}

// Without those whose data belongs to another history (D5, D6, R8).
static std::set<std::string> other_members(const Step& step) {
  std::set<std::string> names;
  if (step.sync_active()) names = step.sync().standbys;
  if (const auto* recorded = recorded_positions(step)) {
    for (const auto& [name, lsn] : recorded->members) names.insert(name);
  }
  for (const auto& [name, member] : step.keys().members) {
    names.insert(name);
    if (!member.value.lost_timeline.empty()) names.erase(name);
  }
  names.erase(step.self.name);
  return names;
}

bool awaits_positions(Step& step, const EtcdTracker& etcd) {
  bool waits = false;
  for (const std::string& name : other_members(step)) {
    const Peer* peer = response_in_term(step, etcd, name);
    if (reported_position(step, etcd, name) || (peer != nullptr && peer->no_data)) continue;
    const Duration limit = step.member(name) != nullptr ? waits::kMemberReportsPosition : waits::kMemberStarts;
    if (!step.waits_until(etcd.term_seen_at(step) + limit)) continue;
    step.probe(name, 50ms);
    step.say("no leader: waiting for the WAL position of {}, which may have newer data", name);
    waits = true;
  }
  return waits;
}

std::string member_with_newer_data(const Step& step, const EtcdTracker& etcd, const model::Position& end) {
  for (const std::string& name : other_members(step)) {
    const auto theirs = reported_position(step, etcd, name);
    if (theirs && theirs->timeline == step.leader_timeline() && *theirs > end) return name;
  }
  return {};
}

bool last_leader_is_behind(Step& step, const EtcdTracker& etcd) {
  if (!step.rules.h6_no_older_copy || !step.keys().term || step.term_is_ours()) return false;
  const std::string& leader = step.keys().term->value.leader;
  step.probe(leader, 300ms);
  const Peer* peer = etcd.response_without_leader(step, leader);
  if (peer == nullptr || peer->is_primary) return false;
  const auto own = own_position(step), theirs = reported_position(step, etcd, leader);
  return own && theirs && own->timeline == step.leader_timeline() && *theirs < *own;
}

// It released the lock, or offered it to a member that was stopping too.
static bool last_leader_gave_up_lock(const Step& step) {
  const auto& offer = step.keys().switchover;
  return step.lock_was_released() ||
         (step.keys().term && offer && offer->value.handover && offer->value.term == step.current_term());
}

// Copies of running servers start as after a power loss, and their etcd still has the keys of the leader.
static bool may_be_cold_start(const Step& step, const EtcdTracker& etcd) {
  if (last_leader_gave_up_lock(step)) return !etcd.has_seen_leader();
  return step.keys().term && step.has_voters() && !etcd.has_replicated() &&
         !step.keys().suspects.contains(step.keys().term->value.leader);
}

bool defers_to_last_leader(Step& step, const EtcdTracker& etcd) {
  if (!step.rules.h6_no_older_copy || !may_be_cold_start(step, etcd) || step.term_is_ours() ||
      step.failover_requested())
    return false;
  const std::string& leader = step.keys().term->value.leader;
  const Peer* peer = response_in_term(step, etcd, leader);
  const bool has_started = peer != nullptr || (last_leader_gave_up_lock(step) && step.member(leader) != nullptr);
  const Duration limit = has_started ? waits::kLastLeaderResumes : waits::kMemberStarts;
  if ((peer != nullptr && (!peer->may_lead || peer->no_data)) || !step.waits_until(etcd.term_seen_at(step) + limit))
    return false;
  step.probe(leader, 100ms);
  step.say("no leader: waiting for {}, the last leader, to resume", leader);
  return true;
}

}  // namespace pgdba::ha
