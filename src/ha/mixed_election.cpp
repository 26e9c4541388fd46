// The election of a leader while Patroni takes part. Patroni makes no promises, so positions are polled over REST.
//
// Invariant (M2): in a synchronous mode, a candidate acquires the lock only if quorum + 1 of the members named in
// `sync` have stopped streaming and are not ahead of it. The winner always begins a new timeline.
#include <fmt/format.h>

#include <algorithm>

#include "ha/impl.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;
using model::PgConfig;

const Peer* Core::Impl::answer_without_leader(const std::string& name) const {
  const auto peer = v->peers.find(name);
  return peer != v->peers.end() && peer->second.asked_at > etcd.leader_seen_at ? &peer->second : nullptr;
}

// Empty if the last primary is known to have stopped, or its lease has ended.
std::string Core::Impl::why_primary_may_run() const {
  for (const auto& [name, member] : mixed.members) {
    if (name == self.name) continue;
    const Peer* peer = answer_without_leader(name);
    if (peer == nullptr) return "requesting the position of " + name;
    if (peer->is_primary) return name + " is still a primary";
  }
  const std::string last = mixed.leader.empty() && sync_active() ? c().sync->value.leader : mixed.leader;
  if (last == self.name || now >= last_lease_ended() || of_remote_primary()) return {};
  // The member key has the same lease as the lock.
  if (!last.empty() && !c().members.contains(last)) return {};
  const Peer* peer = answer_without_leader(last);
  if (peer != nullptr && (peer->api_answered || peer->pg_port == Peer::Port::refused)) return {};
  return "waiting for the previous lease to expire";
}

bool Core::Impl::named_in_sync(const std::string& name) const {
  return sync_active() && (c().sync->value.leader == name || c().sync->value.standbys.contains(name));
}

// As GET /patroni reports it, so that two members never consider each other ahead.
Lsn Core::Impl::reported_lsn() const {
  return std::max(pg().answers->flush_lsn, pg().answers->written_lsn);
}

PositionPoll Core::Impl::poll_positions() const {
  const bool synchronous = sync_wanted() && sync_active();
  const std::pair own(pg().answers->timeline, reported_lsn());
  const std::string last = synchronous ? c().sync->value.leader : mixed.leader;
  auto highest = own;
  PositionPoll poll;
  poll.votes = named_in_sync(self.name) && !pg().novote ? 1 : 0;
  for (const auto& [name, member] : mixed.members) {
    const Peer* peer = answer_without_leader(name);
    if (peer == nullptr || !peer->reported_lsn) continue;
    if (synchronous ? !named_in_sync(name) : !peer->may_lead || missing_from_failsafe_key(name)) continue;
    const std::pair theirs(peer->timeline != 0 ? peer->timeline : own.first, *peer->reported_lsn);
    // The votes decide whether the additional WAL of the last leader was acknowledged.
    if (theirs > highest && !(synchronous && name == last)) {
      highest = theirs;
      poll.ahead = name;
    }
    const bool preferred = member.value.tags.failover_priority > self.tags.failover_priority;
    if (theirs == own && preferred && peer->may_lead && name != last) poll.preferred = name;
    // Patroni reports the timeline of replay, which can be older than that of the WAL it has received.
    const bool covered = theirs <= own && (member.value.runs_pgdba() || theirs.second <= own.second);
    if (covered && !peer->streams && now < peer->answered_at + waits::kRetry) ++poll.votes;
  }
  return poll;
}

// The checks that a manual failover skips. Empty if this member passes them.
std::string Core::Impl::why_not_healthiest(const PositionPoll& poll) const {
  if (sync_wanted() && sync_active() && !named_in_sync(self.name)) return "this member is not synchronous";
  if (!poll.ahead.empty()) return poll.ahead + " is ahead";
  const bool defers = now < etcd.leader_seen_at + b.ttl;
  if (defers && !poll.preferred.empty())
    return poll.preferred + " has the same WAL position and a higher failover_priority";
  if (defers && c().failover && c().failover->value.leader == self.name && !c().failover->value.scheduled_at)
    return "a switchover away from this member was requested";
  if (of_remote_primary() || (sync_wanted() && sync_active())) return {};
  if (c().status && lag_bytes(c().status->value.optime, reported_lsn()) > config().maximum_lag_on_failover)
    return "this member's replication lag is too high";
  const auto outdates = [&](const model::HistoryLine& line) {
    return line.timeline == pg().answers->timeline && (config().check_timeline || reported_lsn() > line.switch_lsn);
  };
  if (c().history && std::ranges::any_of(c().history->value, outdates))
    return "the cluster has left this member's timeline; to use its data anyway, run: pgdba cluster failover";
  return {};
}

// Patroni defers to the highest LSN, even if it is on an abandoned timeline or its member's WAL may be incomplete.
// Returns true if PostgreSQL is running and its position can be used.
bool Core::Impl::offer_position() {
  if (running() && pg().answers->wal_exhausted) {
    const std::string ahead = poll_positions().ahead;
    if (runs_patroni(ahead) && v->peers.at(ahead).reported_lsn < reported_lsn()) mixed.hidden_until = now + b.ttl;
  }
  const bool doubtful = pg().novote && !pg().fresh_copy;
  if (doubtful || now < mixed.hidden_until) {
    d.state = "no leader: local WAL has diverged or may be incomplete; another member must take over";
    if (running() && local_ready()) emit(StopPg{StopPg::Mode::fast, b.fast_stop}, d.state);
    return false;
  }
  if (stopped()) start_standby("no leader yet");
  return running() && pg().answers->in_recovery && pg().answers->wal_exhausted && !restart_outgrown();
}

// Streams only from a voter that is ahead and does not take over itself (W8). Returns true once streaming has stopped.
bool Core::Impl::settle_position(const PositionPoll& poll) {
  PgConfig want = standby_config(PgConfig::Upstream::none);
  if (!poll.ahead.empty() && has_voters() && self.tags.may_lead()) {
    const Peer& peer = v->peers.at(poll.ahead);
    const bool stays = requested_candidate() == self.name || !peer.may_lead || now >= etcd.leader_seen_at + b.ttl;
    if (stays && peer.timeline == pg().answers->timeline) {
      want.upstream = PgConfig::Upstream::member;
      want.upstream_member = poll.ahead;
      want.upstream_conn_url = mixed.members.at(poll.ahead).value.conn_url;
      d.state = "no leader: fetching the remaining WAL from " + poll.ahead;
      configured(want, d.state);
      return false;
    }
  }
  return configured(want, "an election is in progress") && pg().answers->streaming_from.empty();
}

void Core::Impl::compete_with_patroni() {
  d.state = "no leader: racing for the lock";
  observe(50ms);
  for (const auto& [name, member] : mixed.members) probe(name, 200ms);
  // A former primary would reject the clients that are looking for its successor (G4).
  const bool awaits_successor = stopped() && now < etcd.leader_seen_at + waits::kCandidateTakesLock;
  if ((awaits_successor && defers_to_candidate()) || !offer_position() || bound_by_lease()) return;
  if (const std::string why = why_primary_may_run(); !why.empty()) {
    d.state = "no leader: " + why;
    return;
  }
  if (!self.tags.may_lead() && !named_in_sync(self.name)) return;  // a delayed replica keeps its delay
  if (pg().fresh_copy && named_in_sync(self.name) && local_ready() && c().status &&
      pg().answers->flush_lsn >= c().status->value.optime) {
    emit(ClearNovote{}, "confirmed by the last leader");
  }
  const PositionPoll poll = poll_positions();
  if (!settle_position(poll) || !self.tags.may_lead() || now < retry.lead_at || defers_to_candidate()) return;
  if (promotion_barred()) return start_standby(why_promotion_barred());
  const bool requested = requested_candidate() == self.name;
  if (const std::string why = why_not_healthiest(poll); !why.empty() && !requested) {
    d.state = "no leader: " + why;
    return;
  }
  const bool synchronous = sync_wanted() && sync_active();
  if (!synchronous && restored_older_timeline()) return;
  if (synchronous && poll.votes <= c().sync->value.quorum && rules.m2_quorum_of_polls) {
    d.state = fmt::format("no leader: {} of {} required members have stopped streaming and are not ahead", poll.votes,
                          c().sync->value.quorum + 1);
    return;
  }
  if (!local_ready() || note_streamed_timeline()) return;
  const bool planned = c().failover && !c().failover->value.leader.empty() && !c().failover->value.scheduled_at;
  const std::string why = requested ? "this member is the requested candidate" : "this is the healthiest member";
  Txn txn;
  consume_failover_request(txn);
  if (of_remote_primary()) return begin_standby_term(std::move(txn), why);
  txn.compares.push_back(Compare{Key{KeyKind::leader, {}}, Compare::What::create, 0});
  txn.compares.push_back(unchanged(KeyKind::sync, c().sync));
  std::optional<model::SyncState> next_sync;
  if (synchronous) next_sync = sync_after(c().sync->value.leader);
  acquisition.last_leader = "the leader lock was released or expired";
  take_lock(std::move(txn), planned || requested ? "switchover" : "lease", next_timeline(), next_sync, why);
}

}  // namespace pgdba::ha
