// Clusters in which some members run Patroni, which writes neither terms nor timeline records.
//
// Invariant (M1): once Patroni has acquired the lock, or has had the opportunity to, pgdba/term entitles no member to
// anything. Only a new term ends that state.
// Invariant (M3): the lock is released to a Patroni candidate only when it has the shutdown record.
#include <fmt/format.h>

#include <algorithm>

#include "ha/impl.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;

bool Core::Impl::runs_patroni(const std::string& name) const {
  const auto member = c().members.find(name);
  return member != c().members.end() && !member->second.value.runs_pgdba();
}

// A lock confirmation has a count of at least 1. The term key itself cannot carry the mark: poolers recognize a Patroni
// leader by a lock that is newer than that key.
bool Core::Impl::term_marked_as_ended() const {
  return c().term && c().beat && c().beat->value == model::Beat{} && c().beat->mod > c().term->mod;
}

// Traces of a Patroni leader that no pgdba member has witnessed.
bool Core::Impl::keys_outdate_term() const {
  if (!c().term) return c().timelines.empty() && !no_cluster() && !etcd_doubted();
  if (term_marked_as_ended()) return true;
  if (c().leader || etcd_doubted()) return false;
  const model::TermRecord& term = c().term->value;
  const bool other_sync = sync_active() && c().sync->mod > c().term->mod && c().sync->value.leader != term.leader;
  if (other_sync && rules.w6_takeover_writes_sync) return true;
  if (!c().history || c().history->value.empty() || c().history->mod < c().term->mod) return false;
  const uint32_t timeline = c().history->value.back().timeline + 1;
  return timeline > term.timeline && !c().timelines.contains(timeline) && !of_remote_primary();
}

void Core::Impl::note_patroni() {
  const bool has_patroni = std::ranges::any_of(c().members, [&](const auto& m) { return runs_patroni(m.first); });
  const model::Revision term_revision = c().term ? c().term->mod : 0;
  if (mixed.ended_term != term_revision || no_cluster()) mixed.ended_term.reset();
  // A pgdba leader can acquire the lock before it has replaced the member key that Patroni left.
  const bool patroni_leads = runs_patroni(leader_name()) && c().leader->mod != term_revision;
  if (!no_cluster() && (c().leader ? patroni_leads : has_patroni)) mixed.ended_term = term_revision;
  mixed.termless = !lease.owns_lock() && (mixed.ended_term || keys_outdate_term());
  if (!rules.m1_term_ends && !patroni_leads) mixed.termless = false;
  if (mixed.termless && !etcd.reset_at) etcd.last_known.term.reset();  // W13 must not restore it

  if (c().leader && mixed.termless && c().leader->create != mixed.leader_created) {
    // What is otherwise valid for one term is valid for one Patroni leader.
    etcd.term_seen.second = now;
    rejoining = {};
  }
  if (c().leader) {
    note_patroni_timeline(patroni_leads);
    mixed.leader = leader_name();
    mixed.leader_created = c().leader->create;
    mixed.hidden_until = {};
  }
  if (std::exchange(mixed.members_revision, c().revision) == c().revision) return;
  if (c().leader) mixed.members.clear();
  if (!has_patroni && !mixed.termless) return;
  for (const auto& [name, member] : c().members) mixed.members.insert_or_assign(name, member);
}

void Core::Impl::note_patroni_timeline(bool patroni_leads) {
  if (!patroni_leads || of_remote_primary()) return mixed.patroni_timeline.reset();
  if (!mixed.patroni_timeline || c().leader->create != mixed.leader_created) mixed.patroni_timeline = 0;
  const model::Member& leader = c().members.at(leader_name()).value;
  if (leader.role == model::Role::primary) mixed.patroni_timeline = std::max(*mixed.patroni_timeline, leader.timeline);
}

void Core::Impl::mark_term_as_ended() {
  if (!mixed.termless || !c().term || term_marked_as_ended() || !dcs_ready()) return;
  emit(Txn{{unchanged(KeyKind::term, c().term)}, {Write{Key{KeyKind::beat, {}}, model::Beat{}, 0}}, {}},
       fmt::format("term {} has ended: Patroni holds the leader lock or can acquire it", current_term()),
       TxnFor::upkeep);
}

// Gives Patroni's timeline a term of its own, so that positions on it can be compared in later elections (R1).
void Core::Impl::succeed_patroni(Txn& txn, model::TermRecord& term) const {
  term.from = mixed.leader;
  term.failure_timeout = {};
  if (!running() || term.cause == kStandbyTerm || c().timelines.contains(pg().answers->timeline)) return;
  const uint32_t timeline = pg().answers->timeline;
  const Key key{KeyKind::timeline, std::to_string(timeline)};
  if (std::ranges::any_of(txn.puts, [&](const Write& put) { return put.key == key; })) return;
  txn.puts.emplace_back(key, model::TimelineRecord{term.term++, "", local_mark(timeline), 0, {}}, 0);
}

std::string Core::Impl::local_mark(uint32_t timeline) const {
  if (const auto nonce = pg().timeline_nonces.find(timeline); nonce != pg().timeline_nonces.end()) return nonce->second;
  const auto begin = pg().timeline_starts.find(timeline);
  return derived_mark(begin == pg().timeline_starts.end() ? Lsn{} : begin->second);
}

// Patroni does not skip timeline numbers that other members have used.
bool Core::Impl::timeline_collides(uint32_t timeline, const UpstreamHistory& leader) const {
  const auto begin = pg().timeline_starts.find(timeline);
  const auto next = leader.ends.lower_bound(timeline);
  const bool in_history = timeline == leader.timeline || leader.ends.contains(timeline);
  return in_history && begin != pg().timeline_starts.end() && next != leader.ends.begin() &&
         std::prev(next)->second != begin->second;
}

bool Core::Impl::leader_is_ready(const model::Member& leader) const {
  if (leader.runs_pgdba()) return leader.ready_term >= current_term();
  return leader.role == model::Role::primary && (!sync_active() || c().sync->value.leader == leader_name());
}

// Patroni cannot accept an offer. It acquires a free lock, and a candidate named in `failover` does so unconditionally.
void Core::Impl::release_to_patroni() {
  model::Switchover offer = c().switchover->value;
  probe(offer.to, 50ms);
  const auto peer = v->peers.find(offer.to);
  if (peer == v->peers.end() || peer->second.asked_at < draining.offered_at) return;
  if (!peer->second.may_lead || (peer->second.reported_lsn < offer.shutdown_lsn && rules.m3_shutdown_record)) return;
  // Patroni accepts a candidate outside the sync set only in a manual failover, which names no leader.
  const bool listed = !sync_active() || c().sync->value.standbys.contains(offer.to);
  const model::FailoverRequest request{listed ? self.name : "", offer.to, std::nullopt};
  offer.state = model::Switchover::State::done;
  Txn txn;
  txn.compares.push_back(Compare{Key{KeyKind::leader, {}}, Compare::What::mod, lease.lock_mod()});
  txn.compares.push_back(unchanged(KeyKind::switchover, c().switchover));  // S1
  txn.puts.emplace_back(Key{KeyKind::switchover, {}}, offer, 0);
  txn.puts.emplace_back(Key{KeyKind::failover, {}}, request, 0);
  txn.puts.emplace_back(Key{KeyKind::beat, {}}, model::Beat{}, 0);
  txn.puts.emplace_back(Key{KeyKind::released, {}}, model::Released{newest_term, self.name}, 0);
  txn.deletes.push_back(Key{KeyKind::leader, {}});
  emit(std::move(txn), fmt::format("{} runs Patroni and has received all WAL", offer.to), TxnFor::release);
}

}  // namespace pgdba::ha
