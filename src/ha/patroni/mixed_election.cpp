#include "ha/patroni/mixed_election.h"

#include <algorithm>
#include <utility>

#include "ha/election/acquisition.h"
#include "ha/election/eligibility.h"
#include "ha/election/failover_request.h"
#include "ha/election/leader_watch.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/lock/failsafe_consent.h"
#include "ha/member/local_server.h"
#include "ha/patroni/mixed_cluster.h"
#include "ha/standby_cluster/standby_term.h"
#include "ha/step/keys.h"
#include "ha/step/postgres.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::KeyKind;
using model::PgConfig;

static bool is_synchronous(const Step& step) {
  return step.sync_wanted() && step.sync_active();
}

static bool named_in_sync(const Step& step, const std::string& name) {
  return step.sync_active() && (step.sync().leader == name || step.in_sync_set(name));
}

// As GET /patroni reports it, so that two members never consider each other ahead.
static Lsn reported_lsn(const Step& step) {
  return std::max(step.answers().flush_lsn, step.answers().written_lsn);
}

// Empty if the last primary is known to have stopped, or its lease has ended.
std::string MixedElection::why_primary_may_run(const Step& step) const {
  for (const auto& [name, member] : mixed_.members()) {
    if (name == step.self.name) continue;
    const Peer* peer = etcd_.response_without_leader(step, name);
    if (peer == nullptr) return "requesting the position of " + name;
    if (peer->is_primary) return name + " is still a primary";
  }
  const std::string last =
      mixed_.last_leader().empty() && step.sync_active() ? step.sync().leader : mixed_.last_leader();
  if (last == step.self.name || step.now >= etcd_.last_lease_end(step) || step.of_remote_primary()) return {};
  // The member key has the same lease as the lock.
  if (!last.empty() && !step.keys().members.contains(last)) return {};
  const Peer* peer = etcd_.response_without_leader(step, last);
  if (peer != nullptr && (peer->api_answered || peer->pg_port == Peer::Port::refused)) return {};
  return "waiting for the previous lease to expire";
}

MixedElection::Poll MixedElection::poll_positions(const Step& step) const {
  const bool synchronous = is_synchronous(step);
  const std::pair own(step.answers().timeline, reported_lsn(step));
  const std::string last = synchronous ? step.sync().leader : mixed_.last_leader();
  auto highest = own;
  Poll poll;
  poll.votes = named_in_sync(step, step.self.name) && !step.pg().novote ? 1 : 0;
  for (const auto& [name, member] : mixed_.members()) {
    const Peer* peer = etcd_.response_without_leader(step, name);
    if (peer == nullptr || !peer->reported_lsn) continue;
    if (synchronous ? !named_in_sync(step, name) : !peer->may_lead || missing_from_failsafe_key(step, name)) continue;
    const std::pair theirs(peer->timeline != 0 ? peer->timeline : own.first, *peer->reported_lsn);
    // The votes decide whether the additional WAL of the last leader was acknowledged.
    if (theirs > highest && !(synchronous && name == last)) {
      highest = theirs;
      poll.ahead = name;
    }
    const bool preferred = member.value.tags.failover_priority > step.self.tags.failover_priority;
    if (theirs == own && preferred && peer->may_lead && name != last) poll.preferred = name;
    // Patroni reports the timeline of replay, which can be older than that of the WAL it has received.
    const bool covered = theirs <= own && (member.value.runs_pgdba() || theirs.second <= own.second);
    if (covered && !peer->streams && step.now < peer->answered_at + waits::kRetry) ++poll.votes;
  }
  return poll;
}

// The checks that a manual failover skips. Empty if this member passes them.
std::string MixedElection::why_not_healthiest(const Step& step, const Poll& poll) const {
  const model::ClusterView& keys = step.keys();
  if (is_synchronous(step) && !named_in_sync(step, step.self.name)) return "this member is not synchronous";
  if (!poll.ahead.empty()) return poll.ahead + " is ahead";
  const bool defers = step.now < etcd_.leader_seen_at() + step.budgets.ttl;
  if (defers && !poll.preferred.empty())
    return poll.preferred + " has the same WAL position and a higher failover_priority";
  if (defers && keys.failover && keys.failover->value.leader == step.self.name && !keys.failover->value.scheduled_at)
    return "a switchover away from this member was requested";
  if (step.of_remote_primary() || is_synchronous(step)) return {};
  if (keys.status && lag_bytes(keys.status->value.optime, reported_lsn(step)) > step.config().maximum_lag_on_failover)
    return "this member's replication lag is too high";
  const auto outdates = [&](const model::HistoryLine& line) {
    return line.timeline == step.answers().timeline &&
           (step.config().check_timeline || reported_lsn(step) > line.switch_lsn);
  };
  if (keys.history && std::ranges::any_of(keys.history->value, outdates))
    return "the cluster has left this member's timeline; to use its data anyway, run: pgdba cluster failover";
  return {};
}

// Patroni defers to the highest LSN, even if it is on an abandoned timeline or its member's WAL may be incomplete.
// Returns true if PostgreSQL is running and its position can be used.
bool MixedElection::offer_position(Step& step) {
  if (step.running() && step.answers().wal_exhausted) {
    const std::string ahead = poll_positions(step).ahead;
    if (step.runs_patroni(ahead) && step.peer(ahead)->reported_lsn < reported_lsn(step))
      hidden_until_ = step.now + step.budgets.ttl;
  }
  if ((step.pg().novote && !step.pg().fresh_copy) || step.now < hidden_until_) {
    step.say("no leader: local WAL has diverged or may be incomplete; another member must take over");
    if (step.running() && step.local_ready()) stop_fast(step, step.state());
    return false;
  }
  if (step.stopped()) server_.start_standby(step, "no leader yet");
  return step.is_standby() && step.answers().wal_exhausted && !server_.restart_outgrown(step);
}

// Streams only from a voter that is ahead and does not take over itself (W8). Returns true once streaming has stopped.
bool MixedElection::settle_position(Step& step, const Poll& poll) const {
  PgConfig want = standby_config(step, PgConfig::Upstream::none);
  if (!poll.ahead.empty() && step.has_voters() && step.self.tags.may_lead()) {
    const Peer& peer = *step.peer(poll.ahead);
    const bool stays = requested_candidate(step) == step.self.name || !peer.may_lead ||
                       step.now >= etcd_.leader_seen_at() + step.budgets.ttl;
    if (stays && peer.timeline == step.answers().timeline) {
      want.upstream = PgConfig::Upstream::member;
      want.upstream_member = poll.ahead;
      want.upstream_conn_url = mixed_.members().at(poll.ahead).value.conn_url;
      step.say("no leader: fetching the remaining WAL from " + poll.ahead);
      configure(step, want, step.state());
      return false;
    }
  }
  return configure(step, want, "an election is in progress") && step.answers().streaming_from.empty();
}

void MixedElection::compete(Step& step) {
  step.say("no leader: racing for the lock");
  step.observe(50ms);
  for (const auto& [name, member] : mixed_.members()) step.probe(name, 200ms);
  // A former primary would reject the clients that are looking for its successor (G4).
  const bool awaits_successor = step.stopped() && step.now < etcd_.leader_seen_at() + waits::kCandidateTakesLock;
  if ((awaits_successor && request_.defers_to_candidate(step)) || !offer_position(step) ||
      leader_watch_.bound_by_grant(step))
    return;
  if (const std::string why = why_primary_may_run(step); !why.empty()) return step.say("no leader: " + why);
  if (!step.self.tags.may_lead() && !named_in_sync(step, step.self.name)) return;  // a delayed replica keeps its delay
  if (step.pg().fresh_copy && named_in_sync(step, step.self.name) && step.local_ready() && step.keys().status &&
      step.answers().flush_lsn >= step.keys().status->value.optime) {
    step.emit(ClearNovote{}, "confirmed by the last leader");
  }
  const Poll poll = poll_positions(step);
  if (!settle_position(step, poll) || !step.self.tags.may_lead() || eligibility_.stands_back(step) ||
      request_.defers_to_candidate(step))
    return;
  if (eligibility_.promotion_barred(step)) return server_.start_standby(step, eligibility_.why_barred(step));
  const bool requested = requested_candidate(step) == step.self.name;
  if (const std::string why = why_not_healthiest(step, poll); !why.empty() && !requested)
    return step.say("no leader: " + why);
  if (!is_synchronous(step) && restored_older_timeline(step)) return;
  if (is_synchronous(step) && poll.votes <= step.sync().quorum && step.rules.m2_quorum_of_polls) {
    return step.say("no leader: {} of {} required members have stopped streaming and are not ahead", poll.votes,
                    step.sync().quorum + 1);
  }
  if (step.local_ready() && !etcd_.mark_streamed_timeline(step)) take_lock(step, requested);
}

void MixedElection::take_lock(Step& step, bool requested) {
  const auto& failover = step.keys().failover;
  const bool planned = failover && !failover->value.leader.empty() && !failover->value.scheduled_at;
  const std::string why = requested ? "this member is the requested candidate" : "this is the healthiest member";
  Txn txn;
  consume_failover_request(step, txn);
  if (step.of_remote_primary()) return standby_term_.begin(step, std::move(txn), why);
  txn.compares.push_back(absent(KeyKind::leader));
  txn.compares.push_back(unchanged(KeyKind::sync, step.keys().sync));
  Claim claim{planned || requested ? "switchover" : "lease", why, acquisition_.next_timeline(step)};
  if (is_synchronous(step)) claim.sync = sync_after(step, step.sync().leader);
  acquisition_.note_predecessor_fate("the leader lock was released or expired");
  acquisition_.acquire(step, std::move(txn), claim);
}

}  // namespace pgdba::ha
