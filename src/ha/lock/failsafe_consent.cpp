#include "ha/lock/failsafe_consent.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "ha/step/keys.h"

namespace pgdba::ha {

using model::ConsentReply;
using model::KeyKind;
using model::PgState;
using model::Role;

model::Revision failsafe_key_revision(const Step& step) {
  const model::ClusterView& keys = step.keys();
  if (const auto unreadable = keys.unreadable.find("failsafe"); unreadable != keys.unreadable.end())
    return unreadable->second;
  return keys.failsafe ? keys.failsafe->mod : 0;
}

bool missing_from_failsafe_key(const Step& step, const std::string& name) {
  const auto& key = step.keys().failsafe;
  return step.config().failsafe_mode && key && !key->value.empty() && !key->value.contains(name);
}

// Why this member must not compete in an election without frozen voters; empty if it can.
static std::string failsafe_race_obstacle(Step& step, BootTime leader_seen_at) {
  if (!step.config().failsafe_mode || !step.keys().failsafe) return {};
  const bool unlisted = missing_from_failsafe_key(step, step.self.name) && step.rules.f3_listed_members_only;
  std::vector<std::string> candidates;
  for (const auto& [name, url] : step.keys().failsafe->value) {
    if (name == step.self.name || (!unlisted && step.keys().members.contains(name))) continue;
    step.probe(name, 300ms);
    const Peer* peer = step.peer(name);
    const bool answered = peer != nullptr && peer->api_answered && peer->asked_at > leader_seen_at;
    if (answered && peer->is_primary) return fmt::format("no leader: {} is still a primary", name);
    if (!answered || (peer->may_lead && !peer->no_data)) candidates.push_back(name);
  }
  if (!unlisted || candidates.empty()) return {};
  return fmt::format("no leader: this member is not in the failsafe key; start {}, or run: pgdba cluster recover",
                     fmt::join(candidates, " or "));
}

void FailsafeConsent::start(const Step& step) {
  longest_ = std::exchange(inherited_, {});
  if (step.rules.f1_durable_consent) until_ = step.now + longest_;
}

void FailsafeConsent::prepare_reply(const Step& step, const Activity& activity) {
  current_term_ = step.current_term();
  reply_ = ConsentReply::accepted;
  if (!step.config().failsafe_mode) {
    reply_ = ConsentReply::disabled;
  } else if (activity.leads && step.rules.f6_only_newest_leader) {
    reply_ = ConsentReply::is_leader;
  } else if (activity.shuts_down || (activity.votes && step.rules.f6_only_newest_leader)) {
    reply_ = ConsentReply::unavailable;
  }
}

ConsentReply FailsafeConsent::answer(const model::ConsentRequest& asked, const std::string& self, const Rules& rules,
                                     Duration ttl, BootTime now) {
  if (reply_ != ConsentReply::accepted) return reply_;
  if (asked.leader == self || (!asked.to.empty() && asked.to != self)) return ConsentReply::other_member;
  const bool in_effect = now < until_;
  const model::Term newest = std::max(current_term_, in_effect && request_ ? request_->term : 0);
  if (asked.term != 0 && asked.term < newest && rules.f6_only_newest_leader) return ConsentReply::other_term;
  const Duration lasts = std::max(asked.ttl, ttl);
  longest_ = in_effect ? std::max(longest_, lasts) : lasts;
  until_ = std::max(until_, now + lasts);
  request_ = asked;
  return ConsentReply::accepted;
}

bool FailsafeConsent::binds(const Step& step) const {
  if (step.now >= until_ || !step.rules.f2_honor_consent) return false;
  const model::Term term = request_ ? request_->term : 0;
  if (term == 0 || !step.keys().term || term > step.current_term()) return true;
  return term == step.current_term() && !step.lock_was_released();
}

std::string FailsafeConsent::election_obstacle(Step& step, BootTime leader_seen_at) const {
  if (binds(step)) {
    step.wake(until_);
    return "no leader: waiting for this member's failsafe consent to expire";
  }
  return !step.sync_wanted() || !step.sync_active() || step.termless() ? failsafe_race_obstacle(step, leader_seen_at)
                                                                       : "";
}

bool FailsafeConsent::add_conditions(Step& step, Txn& txn) const {
  if (!step.keys().leader && binds(step)) {
    step.say_more("; waiting for this member's failsafe consent to expire");
    step.wake(until_);
    return false;
  }
  if (!step.config().failsafe_mode) return true;
  txn.compares.push_back(at_revision(KeyKind::failsafe, failsafe_key_revision(step)));
  if (missing_from_failsafe_key(step, step.self.name)) {  // a leader must be able to return after a crash
    model::FailsafeMembers members = step.keys().failsafe->value;
    members[step.self.name] = step.self.api_url;
    txn.puts.push_back(put(KeyKind::failsafe, std::move(members)));
  }
  return true;
}

std::optional<model::ClusterView> FailsafeConsent::completed_keys(const Step& step) const {
  if (!request_ || !binds(step) || reply_ != ConsentReply::accepted) return {};
  const bool is_leader = step.keys().leader
                             ? step.leader_name() == request_->leader
                             : step.keys().failsafe && step.keys().failsafe->value.contains(request_->leader);
  if (!is_leader || (request_->term != 0 && request_->term != step.current_term())) return {};
  model::ClusterView keys = step.keys();
  // Revision 0 makes every transaction that compares this key require its absence.
  if (!keys.leader) keys.leader.emplace().value = request_->leader;
  if (!keys.members.contains(request_->leader)) {
    model::Member& member = keys.members[request_->leader].value;
    member.conn_url = request_->conn_url;
    member.api_url = request_->api_url;
    member.role = Role::primary;
    member.state = PgState::running;
    member.term = member.ready_term = request_->term;
    if (request_->term != 0) member.pgdba_version = step.self.pgdba_version;
  }
  if (!keys.status) return keys;
  for (const auto& [name, lsn] : request_->slots) {
    Lsn& known = keys.status->value.slots[name];
    known = std::max(known, lsn);
  }
  return keys;
}

}  // namespace pgdba::ha
