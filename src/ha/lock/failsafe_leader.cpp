#include "ha/lock/failsafe_leader.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "ha/lock/failsafe_consent.h"
#include "ha/lock/leader_lock.h"
#include "ha/lock/replica_lease.h"
#include "ha/slots/slot_keeper.h"
#include "ha/step/keys.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::KeyKind;

std::optional<BootTime> FailsafeLeader::lock_deadline() const {
  const std::optional<BootTime> otherwise = replica_lease_.deadline();
  return otherwise ? std::max(*otherwise, tenure_.outage.deadline) : otherwise;
}

std::optional<BootTime> FailsafeLeader::supported_until(BootTime now, Duration failure_timeout) const {
  return replica_lease_.supported_until(now, failure_timeout, tenure_.outage.deadline);
}

bool FailsafeLeader::leads_by_consent(const Step& step) const {
  return lock_.owns_lock() && step.now < tenure_.outage.deadline;
}

bool FailsafeLeader::etcd_is_silent(const Step& step) const {
  return step.now >= step.keys().as_of + step.budgets.ttl || step.keys().as_of < tenure_.outage.abandoned_at;
}

model::ClusterView FailsafeLeader::completed_keys(const Step& step) const {
  model::ClusterView keys = step.keys();
  for (const auto& [name, reply] : tenure_.outage.replies) {
    const auto member = keys.members.find(name);
    if (member == keys.members.end() || !reply.lsn.valid()) continue;
    member->second.value.receive_lsn = member->second.value.xlog_location = reply.lsn;
  }
  return keys;
}

void FailsafeLeader::completed(const Finished& finished) {
  if (finished.not_applied()) tenure_.key.not_applied(finished.done.id);
  const auto* sent = finished.as<RequestConsent>();
  const BootTime sent_at = finished.action.at;
  if (sent == nullptr || sent_at < std::max(tenure_.outage.begins_at, lock_.held_since())) return;
  Reply& reply = tenure_.outage.replies[sent->request.to];
  if (sent_at < reply.sent_at) return;
  if (finished.succeeded()) {
    reply = {sent_at, sent->request.ttl, finished.done.lsn, {}};
  } else {
    reply.problem = finished.done.text.empty() ? "no response" : finished.done.text;
  }
}

bool FailsafeLeader::key_is_known(const Step& step) const {
  const bool inherited_write = tenure_.inherited && tenure_.first_revision == failsafe_key_revision(step);
  return !inherited_write && !step.keys().unreadable.contains("failsafe");
}

bool FailsafeLeader::publish_key(Step& step) {
  if (!step.config().failsafe_mode || !step.dcs_ready()) return false;
  if (!tenure_.confirmed || step.now >= tenure_.outage.begins_at || step.now < tenure_.write_at) return false;
  const model::ClusterView& keys = step.keys();
  model::FailsafeMembers members;
  if (keys.failsafe && step.now < tenure_.remove_at) members = keys.failsafe->value;
  for (const auto& [name, member] : keys.members) {
    if (!member.value.api_url.empty()) members[name] = member.value.api_url;
  }
  members[step.self.name] = step.self.api_url;
  if (keys.failsafe && keys.failsafe->value == members && tenure_.key.certain() && key_is_known(step)) return false;
  Txn txn{{unchanged(KeyKind::leader, keys.leader), unchanged(KeyKind::config, keys.config),
           at_revision(KeyKind::failsafe, failsafe_key_revision(step))},
          {put(KeyKind::failsafe, members)},
          {}};
  tenure_.write_at = step.now + waits::kRetrySoon;
  const ActionId write = step.emit(std::move(txn), "recording the members for failsafe mode");
  if (step.rules.f4_every_possible_key) tenure_.key.propose(write, std::move(members));
  return true;
}

// The members whose consent is required. nullopt: they are not known, so any member may become the leader.
std::optional<model::FailsafeMembers> FailsafeLeader::required_members(const Step& step) const {
  if (!key_is_known(step)) return std::nullopt;
  model::FailsafeMembers required;
  for (const auto& [write, members] : tenure_.key.all()) {
    if (!members.contains(step.self.name)) return std::nullopt;
    for (const auto& [name, url] : members) required[name] = url;
  }
  for (const auto& [write, state] : replica_lease_.support().sync.all()) {
    for (const std::string& name : state.standbys)
      required.try_emplace(name, step.member(name) == nullptr ? "" : step.member(name)->api_url);
  }
  required.erase(step.self.name);
  return required;
}

bool FailsafeLeader::serves(const Step& step) const {
  const bool primary = (step.is_primary() && !step.pg().on_disk.gate_closed) || step.serves_unobserved();
  // A leader that is reacquiring its key does not process requests.
  const bool must_stop =
      lock_.vanished() && std::ranges::count(step.view.requests, Request::Kind::shutdown, &Request::kind) > 0;
  return primary && !must_stop &&
         step.now < supported_until(step.now, step.last_config().failure_timeout).value_or(BootTime::max());
}

void FailsafeLeader::request_consent(Step& step, const model::FailsafeMembers& members) {
  model::ConsentRequest request{step.self.name,      step.self.conn_url, step.self.api_url, {}, {},
                                step.current_term(), step.budgets.ttl};
  if (step.running()) request.slots = slots_.status(step).slots;
  for (const auto& [name, url] : members) {
    request.to = name;
    step.emit(RequestConsent{url, request}, "etcd has not confirmed the leader lock");
  }
  tenure_.outage.replies[step.self.name] = {step.now, step.budgets.ttl, {}, {}};
}

void FailsafeLeader::count_consents(Step& step, const model::FailsafeMembers& members) {
  Outage& outage = tenure_.outage;
  BootTime oldest = outage.replies[step.self.name].sent_at;
  Duration shortest = step.budgets.ttl;
  size_t missing = 0;
  for (const auto& [name, url] : members) {
    const Reply& reply = outage.replies[name];
    if (!reply.problem.empty()) {
      step.report("failsafe_consent_missing", name, reply.problem);
      if (!step.rules.f5_every_member && ++missing * 2 <= members.size()) continue;
    }
    oldest = std::min(oldest, reply.sent_at);
    shortest = std::min(shortest, reply.ttl);
  }
  if (oldest <= outage.renewed_at) return;
  outage.renewed_at = oldest;
  outage.deadline = std::max(outage.deadline, oldest + shortest - step.budgets.margin);
  tenure_.active_until = outage.deadline;
}

// An outage begins when a quarter of the time that etcd has confirmed has passed. One renewal is then overdue.
void FailsafeLeader::note_lock_confirmation(const Step& step, BootTime until) {
  const std::optional<BootTime> before = std::exchange(tenure_.etcd_deadline, until);
  if (before == until) return;
  tenure_.confirmed = before || !tenure_.inherited;
  if (tenure_.outage.deadline > until && until < step.now + step.budgets.ttl / 2) return;  // a late reply
  tenure_.outage = {};
  tenure_.outage.begins_at = step.now + (until - step.now) / 4;
}

void FailsafeLeader::renew(Step& step, const Conditions& conditions) {
  const std::optional<BootTime> by_etcd = lock_.deadline();
  if (!lock_.owns_lock() || !by_etcd) return;
  note_lock_confirmation(step, *by_etcd);
  if (!step.config().failsafe_mode || step.keys().revision < lock_.lock_mod()) return;
  Outage& outage = tenure_.outage;
  if (!tenure_.first_revision) tenure_.first_revision = failsafe_key_revision(step);
  tenure_.key.observe(step.keys().failsafe ? step.keys().failsafe->value : model::FailsafeMembers{},
                      failsafe_key_revision(step));
  if (step.now >= outage.begins_at || lock_.vanished()) tenure_.remove_at = step.now + step.budgets.ttl / 2;
  if (step.waits_until(outage.begins_at)) return;
  if (step.paused() || !conditions.may_write || abandoned() || step.now + step.budgets.stop_budget >= lock_deadline())
    return;
  const auto members = required_members(step);
  if (!members || conditions.etcd_was_reset) return;
  if (step.now >= outage.request_at && serves(step) && !conditions.disk_hangs) {
    outage.request_at = step.now + std::min(step.budgets.renew_every, waits::kRetry);
    request_consent(step, *members);
  }
  step.waits_until(outage.request_at);
  count_consents(step, *members);

  // Patroni demotes after one cycle without consent. Its members rely on that: they forget a consent when restarted.
  const model::Timings timings = model::adjust(step.config().timings, false);
  const Duration cycle = std::max<Duration>(timings.loop_wait + timings.retry_timeout, 2 * waits::kRetry);
  const bool supported = replica_lease_.in_effect() && step.has_voters();
  const bool refused = std::ranges::any_of(outage.replies, [](const auto& r) { return !r.second.problem.empty(); });
  if (supported || !refused || step.now < std::max({outage.begins_at, outage.renewed_at, step.keys().as_of}) + cycle)
    return;
  outage.abandoned_at = step.now;
  tenure_.active_until = {};
}

}  // namespace pgdba::ha
