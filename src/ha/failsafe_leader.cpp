// Failsafe mode on the leader: the `failsafe` key, and the requests that extend the deadline without etcd.
//
// Invariant: the deadline is extended only while every member that could become the leader is bound by its consent.
// These are the voters and the members of each value that the key may have (F4). A consent counts from when it was
// requested (F5). The key changes only while the deadline depends on etcd alone.
//
// Invariant: only a primary that serves clients sends requests. Otherwise a leader that cannot reach etcd to release
// its lock would prevent an election indefinitely.
#include <fmt/format.h>

#include <algorithm>

#include "ha/impl.h"

namespace pgdba::ha {

model::Revision Core::Impl::failsafe_key_revision() const {
  if (const auto unreadable_key = c().unreadable.find("failsafe"); unreadable_key != c().unreadable.end()) {
    return unreadable_key->second;
  }
  return c().failsafe ? c().failsafe->mod : 0;
}

bool Core::Impl::failsafe_key_is_known() const {
  const bool inherited_write = tenure.failsafe.inherited && tenure.failsafe.key.first_mod == failsafe_key_revision();
  return !inherited_write && !c().unreadable.contains("failsafe");
}

bool Core::Impl::keep_failsafe_key() {
  if (!config().failsafe_mode || !dcs_ready()) return false;
  FailsafeKey& key = tenure.failsafe.key;
  if (!tenure.failsafe.confirmed || now >= tenure.failsafe.outage.begins_at || now < key.write_at) return false;
  model::FailsafeMembers members;
  if (c().failsafe && now < key.remove_at) members = c().failsafe->value;
  for (const auto& [name, member] : c().members) {
    if (!member.value.api_url.empty()) members[name] = member.value.api_url;
  }
  members[self.name] = self.api_url;
  if (c().failsafe && c().failsafe->value == members && key.values.certain() && failsafe_key_is_known()) return false;
  const model::Key name{model::KeyKind::failsafe, {}};
  Txn txn{{unchanged(model::KeyKind::leader, c().leader), unchanged(model::KeyKind::config, c().config),
           Compare{name, Compare::What::mod, failsafe_key_revision()}},
          {Write{name, members, 0}},
          {}};
  key.write_at = now + waits::kRetrySoon;
  const ActionId write = emit(std::move(txn), "recording the members for failsafe mode", TxnFor::upkeep);
  if (rules.f4_every_possible_key) key.values.propose(write, std::move(members));
  return true;
}

// The members whose consent is required. nullopt: they are not known, so any member may become the leader.
std::optional<model::FailsafeMembers> Core::Impl::failsafe_recipients() const {
  if (!failsafe_key_is_known() || etcd.reset_at) return std::nullopt;
  model::FailsafeMembers recipients;
  for (const auto& [write, members] : tenure.failsafe.key.values.all()) {
    if (!members.contains(self.name)) return std::nullopt;
    for (const auto& [name, url] : members) recipients[name] = url;
  }
  for (const auto& [write, state] : tenure.support.sync.all()) {
    for (const std::string& name : state.standbys) {
      const auto member = c().members.find(name);
      recipients.try_emplace(name, member == c().members.end() ? "" : member->second.value.api_url);
    }
  }
  recipients.erase(self.name);
  return recipients;
}

bool Core::Impl::serves_in_failsafe_mode() const {
  const bool primary = (running() && !pg().answers->in_recovery && !pg().on_disk.gate_closed) || serves_unobserved();
  // A leader that is reacquiring its key does not process requests.
  const bool must_stop = lease.vanished() && std::ranges::any_of(v->requests, [](const Request& request) {
                           return request.kind == Request::Kind::shutdown;
                         });
  return primary && !must_stop && !disk_hangs() && now < supported_until(now).value_or(BootTime::max());
}

void Core::Impl::request_consent(const model::FailsafeMembers& recipients) {
  model::ConsentRequest request{self.name, self.conn_url, self.api_url, {}, {}, current_term(), b.ttl};
  if (running()) request.slots = slots.planner.status(slots_input(true)).slots;
  for (const auto& [name, url] : recipients) {
    request.to = name;
    emit(RequestConsent{url, request}, "etcd has not confirmed the leader lock");
  }
  tenure.failsafe.outage.replies[self.name] = {now, b.ttl, {}, {}};
}

void Core::Impl::note_consent_reply(const RequestConsent& sent, BootTime sent_at, const Completion& done) {
  FailsafeOutage& outage = tenure.failsafe.outage;
  if (sent_at < std::max(outage.begins_at, tenure.since)) return;
  FailsafeOutage::Reply& reply = outage.replies[sent.request.to];
  if (sent_at < reply.sent_at) return;
  if (done.outcome == Completion::Outcome::done && done.succeeded) {
    reply = {sent_at, sent.request.ttl, done.lsn, {}};
  } else {
    reply.problem = done.text.empty() ? "no response" : done.text;
  }
}

void Core::Impl::count_consents(const model::FailsafeMembers& recipients) {
  FailsafeOutage& outage = tenure.failsafe.outage;
  BootTime oldest = outage.replies[self.name].sent_at;
  Duration shortest = b.ttl;
  size_t missing = 0;
  for (const auto& [name, url] : recipients) {
    const FailsafeOutage::Reply& reply = outage.replies[name];
    if (!reply.problem.empty()) {
      d.warnings.push_back(fmt::format("failsafe mode requires the consent of {}: {}", name, reply.problem));
      if (!rules.f5_every_member && ++missing * 2 <= recipients.size()) continue;
    }
    oldest = std::min(oldest, reply.sent_at);
    shortest = std::min(shortest, reply.ttl);
  }
  if (oldest <= outage.renewed_at) return;
  outage.renewed_at = oldest;
  outage.deadline = std::max(outage.deadline, oldest + shortest - b.margin);
  tenure.failsafe.active_until = outage.deadline;
}

// An outage begins when a quarter of the time that etcd has confirmed has passed. One renewal is then overdue.
void Core::Impl::note_lock_confirmation(BootTime until) {
  FailsafeLeader& failsafe = tenure.failsafe;
  const std::optional<BootTime> before = std::exchange(failsafe.etcd_deadline, until);
  if (before == until) return;
  failsafe.confirmed = before || !failsafe.inherited;
  if (failsafe.outage.deadline > until && until < now + b.ttl / 2) return;  // a late reply
  failsafe.outage = {};
  failsafe.outage.begins_at = now + (until - now) / 4;
}

void Core::Impl::lead_in_failsafe_mode() {
  const std::optional<BootTime> by_etcd = lease.deadline();
  if (!lease.owns_lock() || !by_etcd) return;
  note_lock_confirmation(*by_etcd);
  if (!config().failsafe_mode || c().revision < lease.lock_mod()) return;
  FailsafeKey& key = tenure.failsafe.key;
  FailsafeOutage& outage = tenure.failsafe.outage;
  if (!key.first_mod) key.first_mod = failsafe_key_revision();
  key.values.observe(c().failsafe ? c().failsafe->value : model::FailsafeMembers{}, failsafe_key_revision());
  if (now >= outage.begins_at || lease.vanished()) key.remove_at = now + b.ttl / 2;
  if (now < outage.begins_at) return wake(outage.begins_at);
  if (paused() || !writability.may_write || outage.abandoned_at || now + b.stop_budget >= deadline()) return;
  const auto recipients = failsafe_recipients();
  if (!recipients) return;
  if (now >= outage.request_at && serves_in_failsafe_mode()) {
    outage.request_at = now + std::min(b.renew_every, waits::kRetry);
    request_consent(*recipients);
  }
  if (now < outage.request_at) wake(outage.request_at);
  count_consents(*recipients);

  // Patroni demotes after one cycle without consent. Its members rely on that: they forget a consent when restarted.
  const model::Timings timings = model::adjust(config().timings, false);
  const Duration cycle = std::max<Duration>(timings.loop_wait + timings.retry_timeout, 2 * waits::kRetry);
  const bool supported = tenure.support.shortest_timeout() > Duration{} && has_voters();
  const bool refused = std::ranges::any_of(outage.replies, [](const auto& r) { return !r.second.problem.empty(); });
  if (supported || !refused || now < std::max({outage.begins_at, outage.renewed_at, c().as_of}) + cycle) return;
  outage.abandoned_at = now;
  tenure.failsafe.active_until = {};
}

bool Core::Impl::etcd_is_silent() const {
  return now >= c().as_of + b.ttl || c().as_of < tenure.failsafe.outage.abandoned_at;
}

bool Core::Impl::leads_by_consent() const {
  return lease.owns_lock() && now < tenure.failsafe.outage.deadline;
}

}  // namespace pgdba::ha
