#include "ha/lock/replica_lease.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>

#include "ha/election/leader_watch.h"
#include "ha/lock/leader_lock.h"
#include "ha/step/keys.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::KeyKind;
using model::PgProcess;
using model::TermRecord;

Duration configured_failure_timeout(const Step& step) {
  if (!step.sync_wanted() || step.config().pause || step.config().failure_timeout == Duration{}) return {};
  return std::chrono::floor<std::chrono::milliseconds>(std::min(step.config().failure_timeout, step.budgets.ttl / 2));
}

// Empty if every member and every pooler observes the replica lease.
static std::string replica_lease_obstacle(const model::ClusterView& keys) {
  for (const auto& [name, member] : keys.members) {
    if (!member.value.grants_lease) return fmt::format("{} runs Patroni or has not applied failure_timeout", name);
  }
  for (const auto& [name, pooler] : keys.poolers) {
    if (!pooler.value.checks_lease) return fmt::format("pooler {} cannot reach the leader's REST API", name);
  }
  return {};
}

void ReplicaLease::completed(const Step& step, const Finished& finished) {
  if (const auto* sent = finished.as<SendHeartbeat>(); sent != nullptr && finished.succeeded()) {
    tenure_.support.granted(sent->heartbeat,
                            step.rules.q4_count_from_sending ? finished.action.at : finished.done.answered_at);
  }
  if (finished.not_applied()) {
    tenure_.support.sync.not_applied(finished.done.id);
    tenure_.support.timeout.not_applied(finished.done.id);
  }
}

std::optional<BootTime> ReplicaLease::deadline() const {
  const std::optional<BootTime> by_etcd = lock_.deadline();
  return by_etcd && in_effect() ? std::max(*by_etcd, tenure_.deadline) : by_etcd;
}

std::optional<BootTime> ReplicaLease::supported_until(BootTime now, Duration configured, BootTime by_consent) const {
  if (!support().known() && configured > Duration{}) return BootTime{};
  const Duration timeout = support().shortest_timeout();
  if (timeout == Duration{}) return std::nullopt;
  if (tenure_.inherited_writes) return BootTime{};
  const BootTime limit = now + std::min(Support::usable(timeout), waits::kLongestConfirmation);
  return std::min(limit, support().until(timeout, std::max(lock_.deadline().value_or(BootTime{}), by_consent)));
}

void ReplicaLease::renew(Step& step, const Primary& primary) {
  if (!lock_.owns_lock() || step.keys().revision < lock_.lock_mod() || !step.term_is_ours()) return;
  const bool first = !support().known();
  tenure_.support.follow(step.keys(), step.self.name);
  // The previous agent may have sent this write.
  if (const Duration wanted = configured_failure_timeout(step);
      first && tenure_.inherited_writes && wanted != support().shortest_timeout()) {
    tenure_.support.timeout.propose(step.reserve_id(), wanted);
  }
  tenure_.inherited_writes = tenure_.inherited_writes && primary.sync_uncertain;
  if (const auto renewed = support().renewed_at(); renewed && !tenure_.inherited_writes) {
    tenure_.deadline = std::max(tenure_.deadline, *renewed + step.budgets.ttl - step.budgets.margin);
  }
  send_heartbeats(step, primary);
}

void ReplicaLease::send_heartbeats(Step& step, const Primary& primary) {
  Duration timeout = support().shortest_timeout();
  if (timeout == Duration{}) timeout = configured_failure_timeout(step);
  if (timeout == Duration{} || (primary.crashed && step.stopped())) return;
  const auto& answers = step.pg().answers;
  const bool replicates = answers && !answers->in_recovery && !answers->replication.empty();
  if (((replicates && !step.pg().on_disk.gate_closed) || step.serves_unobserved()) && !primary.leaving)
    tenure_.serving_at = step.now;
  // After a crash, the server may be running again only for reads (G8).
  const bool serves = primary.may_write && step.pg().process == PgProcess::running &&
                      step.now < tenure_.serving_at + step.budgets.ttl / 2;
  if (!serves && step.now >= lock_.deadline().value_or(BootTime{})) return;
  if (step.now >= tenure_.next_heartbeat) {
    tenure_.next_heartbeat = step.now + timeout / 6;
    broadcast(step, timeout);
  }
  step.wake(tenure_.next_heartbeat);
}

void ReplicaLease::broadcast(Step& step, Duration timeout) const {
  // A term does not outlive a reboot of its leader. A release follows a heartbeat of the same step.
  const int64_t serial = step.now.time_since_epoch().count() + (timeout == Duration{} ? 1 : 0);
  const bool listening = step.is_primary() && !step.under_way<StopPg>();
  // Clients are admitted only after a standby has streamed (G4). So a successor with the same fault does not yield.
  const bool yields = !step.pg().on_disk.gate_closed && step.keys().sync && !step.sync().standbys.empty();
  for (const auto& [name, url] : support().recipients()) {
    step.emit(SendHeartbeat{url, {step.self.name, name, step.current_term(), serial, timeout, listening, yields}},
              "replica lease");
  }
}

void ReplicaLease::release_grants(Step& step) {
  tenure_.support.release(step.now);
  if (in_effect()) broadcast(step, {});
}

// A leader without support waits for the voters to elect. If they do not, it returns to etcd's lease to serve again.
BootTime ReplicaLease::stops_waiting_for_support(const Step& step, Duration timeout) const {
  // Strict mode admits no client without a standby (G4), so etcd's lease would only prevent the election. Two members
  // may have to detect the silence in turn (W12), and each can take ttl/2.
  const bool elected_itself = step.keys().sync && step.sync().quorum == 0;
  const bool cannot_serve = step.config().synchronous_mode_strict && step.pg().on_disk.gate_closed;
  if (tenure_.supported_at == BootTime{} && elected_itself && cannot_serve)
    return lock_.held_since() + 2 * step.budgets.ttl;
  // Any other leader that no voter has ever reached does not yield, because its successor may fare no better.
  if (tenure_.supported_at != BootTime{} && leader_is_suspected(step)) return tenure_.supported_at + step.budgets.ttl;
  return std::max(tenure_.supported_at, lock_.held_since()) + std::max(timeout, waits::kVotersSuspect);
}

void ReplicaLease::publish_timeout(Step& step, bool may_write) {
  const auto& term = step.keys().term;
  if (!term || !support().known()) return;
  const Duration recorded = term->value.failure_timeout;
  Duration wanted = configured_failure_timeout(step);
  std::string obstacle;
  if (wanted > Duration{}) {
    const bool supported = !tenure_.inherited_writes && step.now < support().until(wanted, BootTime::max());
    if (supported || (!may_write && tenure_.supported_at != BootTime{})) tenure_.supported_at = step.now;
    obstacle = replica_lease_obstacle(step.keys());
    if (obstacle.empty() && !supported &&
        (recorded == Duration{} || step.now >= stops_waiting_for_support(step, recorded))) {
      obstacle = "too few synchronous standbys answer the leader's heartbeats";
    }
    if (obstacle.empty() || tenure_.unobstructed_at == BootTime{}) tenure_.unobstructed_at = step.now;
    if (step.now > tenure_.unobstructed_at + step.budgets.ttl / 2) step.report("replica_lease_inactive", obstacle);
    if (!obstacle.empty()) wanted = {};
  } else {
    tenure_.unobstructed_at = {};
  }
  if ((wanted == recorded && support().timeout.certain()) || !step.dcs_ready()) return;
  // After an outage of etcd, its lease must be confirmed before it is the only one.
  if (lock_.deadline().value_or(BootTime{}) < step.now + step.budgets.ttl / 2) return;
  TermRecord next = term->value;
  next.failure_timeout = wanted;
  Txn txn{
      {unchanged(KeyKind::leader, step.keys().leader), unchanged(KeyKind::term, term)}, {put(KeyKind::term, next)}, {}};
  std::string reason = fmt::format("a silent leader is now replaced after {} ms", to_ms(wanted));
  if (wanted == Duration{}) reason = "failure_timeout no longer applies" + (obstacle.empty() ? "" : ": " + obstacle);
  tenure_.support.timeout.propose(step.emit(std::move(txn), std::move(reason)), wanted);
}

}  // namespace pgdba::ha
