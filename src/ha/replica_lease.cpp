// Connects the replica lease (support.h, grantor.h) to the core: heartbeats, the deadline, and the timeout in etcd.
//
// Invariant: voters and poolers use only the timeout in pgdba/term. Only the leader changes it, and every takeover
// compares that key. So the leader knows each timeout under which it can be replaced.
//
// Invariant: heartbeats outlast etcd's lease only while the primary can serve. Otherwise a leader that cannot reach
// etcd to release its lock would prevent an election indefinitely.
#include <fmt/format.h>

#include <algorithm>

#include "ha/impl.h"

namespace pgdba::ha {

Duration Core::Impl::configured_failure_timeout() const {
  if (!sync_wanted() || config().pause || config().failure_timeout == Duration{}) return {};
  return std::chrono::floor<std::chrono::milliseconds>(std::min(config().failure_timeout, b.ttl / 2));
}

// ---- leader

std::optional<BootTime> Core::Impl::deadline() const {
  const std::optional<BootTime> by_etcd = lease.deadline();
  if (!by_etcd) return by_etcd;
  const BootTime by_grants = tenure.support.shortest_timeout() == Duration{} ? BootTime{} : tenure.heartbeats.deadline;
  return std::max({*by_etcd, by_grants, tenure.failsafe.outage.deadline});
}

std::optional<BootTime> Core::Impl::supported_until(BootTime at) const {
  if (!tenure.support.known() && etcd.config.failure_timeout > Duration{}) return BootTime{};
  const Duration timeout = tenure.support.shortest_timeout();
  if (timeout == Duration{}) return std::nullopt;
  if (tenure.heartbeats.inherited_writes) return BootTime{};
  const BootTime limit = at + std::min(Support::usable(timeout), waits::kLongestConfirmation);
  const BootTime without_voters = std::max(lease.deadline().value_or(BootTime{}), tenure.failsafe.outage.deadline);
  return std::min(limit, tenure.support.until(timeout, without_voters));
}

void Core::Impl::follow_replica_lease() {
  grantor.follow(c(), now < etcd.longer_leases.first ? std::max(b.ttl, etcd.longer_leases.second) : b.ttl, now);
  sole_standby.follow(c());
  if (!lease.owns_lock() || c().revision < lease.lock_mod()) return;
  if (const auto& term = c().term; !term || term->value.leader != self.name) return;
  Support& support = tenure.support;
  Heartbeats& heartbeats = tenure.heartbeats;
  const bool first = !support.known();
  support.follow(c(), self.name);
  // The previous agent may have sent this write.
  if (const Duration wanted = configured_failure_timeout();
      first && heartbeats.inherited_writes && wanted != support.shortest_timeout()) {
    support.timeout.propose(given.next_id++, wanted);
  }
  heartbeats.inherited_writes = heartbeats.inherited_writes && upkeep.rewrite_sync;
  if (const auto renewed = support.renewed_at(); renewed && !heartbeats.inherited_writes) {
    heartbeats.deadline = std::max(heartbeats.deadline, *renewed + b.ttl - b.margin);
  }
  send_heartbeats();
}

void Core::Impl::send_heartbeats() {
  Heartbeats& heartbeats = tenure.heartbeats;
  Duration timeout = tenure.support.shortest_timeout();
  if (timeout == Duration{}) timeout = configured_failure_timeout();
  if (timeout == Duration{} || (tenure.crashed && stopped())) return;
  const auto& answers = pg().answers;
  const bool replicates = answers && !answers->in_recovery && !answers->replication.empty();
  const bool leaving = orders.shutdown || tenure.planned_stop || disk_hangs();
  if (((replicates && !pg().on_disk.gate_closed) || serves_unobserved()) && !leaving) heartbeats.serving_at = now;
  // After a crash, the server may be running again only for reads (G8).
  const bool serves =
      writability.may_write && pg().process == model::PgProcess::running && now < heartbeats.serving_at + b.ttl / 2;
  if (!serves && now >= lease.deadline().value_or(BootTime{})) return;
  if (now >= heartbeats.next_at) {
    heartbeats.next_at = now + timeout / 6;
    broadcast_heartbeat(timeout);
  }
  wake(heartbeats.next_at);
}

void Core::Impl::broadcast_heartbeat(Duration timeout) {
  // A term does not outlive a reboot of its leader. A release follows a heartbeat of the same step.
  const int64_t serial = now.time_since_epoch().count() + (timeout == Duration{} ? 1 : 0);
  const auto& answers = pg().answers;
  const bool listening = running() && answers && !answers->in_recovery && !under_way<StopPg>();
  // Clients are admitted only after a standby has streamed (G4). So a successor with the same fault does not yield.
  const auto& sync_state = c().sync;
  const bool yields = !pg().on_disk.gate_closed && sync_state && !sync_state->value.standbys.empty();
  for (const auto& [name, url] : tenure.support.recipients()) {
    emit(SendHeartbeat{url, {self.name, name, current_term(), serial, timeout, listening, yields}}, "replica lease");
  }
}

void Core::Impl::release_grants() {
  tenure.support.release(now);
  if (tenure.support.shortest_timeout() > Duration{}) broadcast_heartbeat({});
}

// Empty: every member and every pooler observes the replica lease.
std::string Core::Impl::replica_lease_obstacle() const {
  for (const auto& [name, member] : c().members) {
    if (!member.value.grants_lease) return fmt::format("{} runs Patroni or an older pgdba", name);
  }
  for (const auto& [name, pooler] : c().poolers) {
    if (pooler.value.checks_lease) continue;
    return fmt::format("pooler {} runs an older pgdba or cannot reach the leader's REST API", name);
  }
  return {};
}

// A leader without support waits for the voters to elect. If they do not, it returns to etcd's lease to serve again.
BootTime Core::Impl::stops_waiting_for_support(Duration timeout) const {
  const BootTime supported_at = tenure.heartbeats.supported_at;
  // A leader that no voter has ever reached does not yield, because its successor would be in the same position.
  if (supported_at != BootTime{} && suspected_enough()) return supported_at + b.ttl;
  return std::max(supported_at, tenure.since) + std::max(timeout, waits::kVotersSuspect);
}

void Core::Impl::keep_failure_timeout() {
  const auto& term = c().term;
  if (!term || !tenure.support.known()) return;
  const Duration recorded = term->value.failure_timeout;
  Duration wanted = configured_failure_timeout();
  std::string obstacle;
  if (wanted > Duration{}) {
    Heartbeats& heartbeats = tenure.heartbeats;
    const bool supported = !heartbeats.inherited_writes && now < tenure.support.until(wanted, BootTime::max());
    if (supported || (!writability.may_write && heartbeats.supported_at != BootTime{})) heartbeats.supported_at = now;
    obstacle = replica_lease_obstacle();
    if (obstacle.empty() && !supported && (recorded == Duration{} || now >= stops_waiting_for_support(recorded))) {
      obstacle = "too few synchronous standbys answer the leader's heartbeats";
    }
    if (obstacle.empty() || heartbeats.unobstructed_at == BootTime{}) heartbeats.unobstructed_at = now;
    if (now > heartbeats.unobstructed_at + b.ttl / 2)
      d.warnings.push_back("failure_timeout is not in effect: " + obstacle);
    if (!obstacle.empty()) wanted = {};
  } else {
    tenure.heartbeats.unobstructed_at = {};
  }
  if ((wanted == recorded && tenure.support.timeout.certain()) || !dcs_ready()) return;
  // After an outage of etcd, its lease must be confirmed before it is the only one.
  if (lease.deadline().value_or(BootTime{}) < now + b.ttl / 2) return;
  model::TermRecord next = term->value;
  next.failure_timeout = wanted;
  Txn txn{{unchanged(model::KeyKind::leader, c().leader), unchanged(model::KeyKind::term, term)},
          {Write{{model::KeyKind::term, {}}, next, 0}},
          {}};
  std::string reason = fmt::format("a silent leader is now replaced after {} ms", to_ms(wanted));
  if (wanted == Duration{}) reason = "failure_timeout no longer applies" + (obstacle.empty() ? "" : ": " + obstacle);
  tenure.support.timeout.propose(emit(std::move(txn), std::move(reason), TxnFor::upkeep), wanted);
}

// ---- replica

std::optional<model::Term> Core::Impl::oldest_term_to_grant() const {
  if (!c().term || etcd_doubted() || !sync_wanted()) return std::nullopt;
  if (!rules.q3_no_grant_after_vote) return newest_term;
  model::Term oldest = newest_term;
  if (freeze) oldest = std::max(oldest, freeze->term + 1);
  if (const auto& record = v->freeze_record) oldest = std::max(oldest, record->term + 1);
  const auto mine = c().promises.find(self.name);
  if (mine != c().promises.end() && mine->second.value.state == model::Promise::State::active) {
    oldest = std::max(oldest, mine->second.value.term + 1);
  }
  return oldest;
}

bool Core::Impl::leader_is_silent() {
  if (grantor.timeout() == Duration{}) return false;
  const Grantor::Watch watch = grantor.watch(now);
  wake(watch.next);
  if (const auto leader = c().members.find(leader_name()); watch.ping && leader != c().members.end()) {
    const model::Member& member = leader->second.value;
    emit(PingLeader{leader->first, member.conn_url, member.api_url, grantor.timeout()}, "a heartbeat is overdue");
  }
  return watch.silent;
}

bool Core::Impl::leader_is_cut_off() {
  const auto leader = c().members.find(leader_name());
  if (leader == c().members.end()) return false;
  LeaderLink& link = grantor.link();
  const auto& answers = pg().answers;
  const LeaderLink::Check check = link.check(answers ? answers->flush_lsn : Lsn{}, now);
  wake(check.next);
  if (check.overdue) observe(250ms);
  if (check.probe) emit(ProbeLink{leader->first, leader->second.value.conn_url, link.timeout()}, "replica lease");
  return grantor.timeout() > Duration{} && link.demands_election(now);
}

bool Core::Impl::bound_by_lease() {
  if (grantor.timeout() == Duration{}) return false;
  const bool refuses = leader_check.term == current_term() && leader_check.failed >= 2 && leader_check.refused;
  const bool exited = grantor.released() && c().suspects.contains(leader_name());
  if ((refuses && c().leader) || exited || now >= grantor.votes_from()) return false;
  wake(grantor.votes_from());
  return true;
}

}  // namespace pgdba::ha
