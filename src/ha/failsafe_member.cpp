// Failsafe mode on the other members: their consent, and its effect on elections.
//
// Invariant: a missing leader key starts no election on a member whose consent is in effect (F2), even if a previous
// agent gave it (F1). Without voters, a member that is missing from the `failsafe` key does not compete (F3). A member
// that leads, votes or knows of a later term gives no consent (F6).
#include <fmt/format.h>

#include <algorithm>

#include "ha/impl.h"

namespace pgdba::ha {

using model::ConsentReply;

ConsentReply Core::consent(const model::ConsentRequest& request, BootTime now) {
  FailsafeConsent& state = impl_->consent;
  if (state.reply != ConsentReply::accepted) return state.reply;
  if (request.leader == impl_->self.name || (!request.to.empty() && request.to != impl_->self.name)) {
    return ConsentReply::other_member;
  }
  const bool in_effect = now < state.until;
  const model::Term newest = std::max(state.current_term, in_effect && state.request ? state.request->term : 0);
  if (request.term != 0 && request.term < newest && impl_->rules.f6_only_newest_leader) return ConsentReply::other_term;
  const Duration ttl = std::max(request.ttl, impl_->b.ttl);
  state.longest = in_effect ? std::max(state.longest, ttl) : ttl;
  state.until = std::max(state.until, now + ttl);
  state.request = request;
  return ConsentReply::accepted;
}

void Core::Impl::inherit_consent() {
  consent.longest = std::exchange(self.failsafe_consent, {});
  if (rules.f1_durable_consent) consent.until = now + consent.longest;
}

void Core::Impl::prepare_consent_reply() {
  const bool acquiring =
      std::ranges::any_of(given.pending, [](const auto& p) { return p.second.purpose == TxnFor::acquire; });
  const bool voting = acquiring || freeze || v->freeze_record;
  consent.current_term = current_term();
  consent.reply = ConsentReply::accepted;
  if (!config().failsafe_mode) {
    consent.reply = ConsentReply::disabled;
  } else if ((lease.owns_lock() || writability.may_write) && rules.f6_only_newest_leader) {
    consent.reply = ConsentReply::is_leader;
  } else if (orders.shutdown || (voting && rules.f6_only_newest_leader)) {
    consent.reply = ConsentReply::unavailable;
  }
}

bool Core::Impl::bound_by_consent() const {
  if (now >= consent.until || !rules.f2_honor_consent) return false;
  const model::Term term = consent.request ? consent.request->term : 0;
  if (term == 0 || !c().term || term > current_term()) return true;
  return term == current_term() && (!c().released || c().released->mod <= c().term->mod);
}

bool Core::Impl::missing_from_failsafe_key(const std::string& name) const {
  return config().failsafe_mode && c().failsafe && !c().failsafe->value.empty() && !c().failsafe->value.contains(name);
}

// Why this member must not compete in an election without frozen voters; empty if it can.
std::string Core::Impl::failsafe_race_obstacle() {
  if (!config().failsafe_mode || !c().failsafe) return {};
  const bool unlisted = missing_from_failsafe_key(self.name) && rules.f3_listed_members_only;
  std::vector<std::string> candidates;
  for (const auto& [name, url] : c().failsafe->value) {
    if (name == self.name || (!unlisted && c().members.contains(name))) continue;
    probe(name, 300ms);
    const auto peer = v->peers.find(name);
    const bool answered =
        peer != v->peers.end() && peer->second.api_answered && peer->second.asked_at > etcd.leader_seen_at;
    if (answered && peer->second.is_primary) return fmt::format("no leader: {} is still a primary", name);
    if (!answered || (peer->second.may_lead && !peer->second.no_data)) candidates.push_back(name);
  }
  if (!unlisted || candidates.empty()) return {};
  return fmt::format("no leader: this member is not in the failsafe key; start {}, or run: pgdba cluster recover",
                     fmt::join(candidates, " or "));
}

// Called while the leader key is missing. Returns true if this member must not take part in an election.
bool Core::Impl::waits_for_failsafe_leader() {
  std::string obstacle;
  if (bound_by_consent()) {
    obstacle = "no leader: waiting for this member's failsafe consent to expire";
    wake(consent.until);
  } else if (!sync_wanted() || !sync_active() || mixed.termless) {
    obstacle = failsafe_race_obstacle();
  }
  if (!obstacle.empty()) start_standby(obstacle);
  return !obstacle.empty();
}

// Extends a transaction that acquires the lock. Returns false if it must not be sent.
bool Core::Impl::add_failsafe_conditions(Txn& txn) {
  if (!c().leader && bound_by_consent()) {
    d.state += "; waiting for this member's failsafe consent to expire";
    wake(consent.until);
    return false;
  }
  if (!config().failsafe_mode) return true;
  const model::Key key{model::KeyKind::failsafe, {}};
  txn.compares.push_back(Compare{key, Compare::What::mod, failsafe_key_revision()});
  if (missing_from_failsafe_key(self.name)) {  // a leader must be able to return after a crash
    model::FailsafeMembers members = c().failsafe->value;
    members[self.name] = self.api_url;
    txn.puts.emplace_back(key, std::move(members), 0);
  }
  return true;
}

// The keys of etcd, completed with what the requests and replies report. nullopt: they add nothing.
std::optional<model::ClusterView> Core::Impl::cluster_in_failsafe_mode() const {
  if (leads_by_consent()) {
    model::ClusterView cluster = c();
    for (const auto& [name, reply] : tenure.failsafe.outage.replies) {
      const auto member = cluster.members.find(name);
      if (member == cluster.members.end() || !reply.lsn.valid()) continue;
      member->second.value.receive_lsn = member->second.value.xlog_location = reply.lsn;
    }
    return cluster;
  }
  if (!consent.request || !bound_by_consent() || consent.reply != ConsentReply::accepted || etcd.reset_at) return {};
  const model::ConsentRequest& request = *consent.request;
  const bool is_leader =
      c().leader ? leader_name() == request.leader : c().failsafe && c().failsafe->value.contains(request.leader);
  if (!is_leader || (request.term != 0 && request.term != current_term())) return {};
  model::ClusterView cluster = c();
  // Revision 0 makes every transaction that compares this key require its absence.
  if (!cluster.leader) cluster.leader.emplace().value = request.leader;
  if (!cluster.members.contains(request.leader)) {
    model::Member& member = cluster.members[request.leader].value;
    member.conn_url = request.conn_url;
    member.api_url = request.api_url;
    member.role = model::Role::primary;
    member.state = model::PgState::running;
    member.term = member.ready_term = request.term;
    if (request.term != 0) member.pgdba_version = self.pgdba_version;
  }
  if (!cluster.status) return cluster;
  for (const auto& [name, lsn] : request.slots) {
    Lsn& known = cluster.status->value.slots[name];
    known = std::max(known, lsn);
  }
  return cluster;
}

}  // namespace pgdba::ha
