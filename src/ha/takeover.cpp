// The transactions that take the leader lock. Each compares all that its argument rests on and writes leader, term,
// sync and the new timeline at once (W6), under a lease that was just kept alive (W14).
//
//   take-over    voters of 4.4: q + 1 active promises, own position >= all of them
//   return       the former leader with its own data: nobody else can have led since, for the term and sync say so
//   switchover   the candidate named by the stopped old leader, having flushed its shutdown record (7, S1)
//   race         asynchronous mode: by lease, as Patroni does, after the wait of L3
//   bootstrap    the winner of `initialize`, after initdb
#include <algorithm>
#include <fmt/format.h>

#include "ha/impl.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;
using model::PgConfig;
using model::Promise;

static constexpr const char* kDoubtfulWal = "no leader: local WAL may be incomplete after a PANIC; another member must take over, or the operator must decide";

// PostgreSQL takes the first number for which it knows no history file. Numbers that etcd or our own files know are
// taken, so that no two nodes ever write records under one number (R1).
uint32_t Core::Impl::next_timeline() const {
  uint32_t newest = running() ? pg().answers->timeline : pg().wal_end ? pg().wal_end->timeline : 0;
  if (pg().control) newest = std::max(newest, pg().control->timeline);
  if (!pg().timeline_starts.empty()) newest = std::max(newest, pg().timeline_starts.rbegin()->first);
  if (rules.r1_unique_timelines && !c().timelines.empty()) newest = std::max(newest, c().timelines.rbegin()->first);
  // A Patroni leader may have been promoted without publishing its timeline.
  if (mixed.patroni_timeline) newest = *mixed.patroni_timeline == 0 ? newest + 1 : std::max(newest, *mixed.patroni_timeline);
  return newest + 1;
}

model::SyncState Core::Impl::sync_after(const std::string& old_leader) const {
  model::SyncState next = c().sync ? c().sync->value : model::SyncState{};
  next.leader = self.name;
  if (!old_leader.empty()) next.standbys.insert(old_leader);
  next.standbys.erase(self.name);
  if (next.standbys.empty()) next.quorum = 0;
  return next;
}

void Core::Impl::take_lock(Txn txn, const std::string& cause, std::optional<uint32_t> new_timeline,
                           std::optional<model::SyncState> new_sync, const std::string& why, bool same_primary) {
  if (!dcs_ready()) return;
  if (new_sync && !recorded(new_sync->standbys)) {  // D2
    d.state += "; recording the member list";
    return wake(now + 20ms);
  }
  if (acquisition.uncertain) {
    d.state += "; waiting for the result of the last attempt to acquire the lock";
    return;
  }
  if (!lease.spare_fresh(now, b)) {
    d.state += "; waiting for etcd to renew the lease";
    wake(now + 20ms);
    return;
  }
  if (!add_failsafe_conditions(txn)) return;
  txn.compares.push_back(unchanged(KeyKind::term, c().term));
  txn.compares.push_back(unchanged(KeyKind::config, c().config));
  model::TermRecord term;
  term.term = std::max(newest_term, c().term ? c().term->value.term : 0) + (same_primary ? 0 : 1);
  term.leader = self.name;
  term.from = c().term ? c().term->value.leader : "";
  term.cause = cause;
  if (c().term && new_sync && configured_failure_timeout() > Duration{}) term.failure_timeout = c().term->value.failure_timeout;
  // After a reset of etcd the term that it shows is an older one than the one remembered here.
  const auto& known = c().term && !(etcd.reset_at && etcd.last_known.term) ? c().term : etcd.last_known.term;
  term.timeline = new_timeline.value_or(known ? known->value.timeline : 1);
  if (cause == kStandbyTerm) {
    term.timeline = acquisition.standby_term.timeline;
    term.demoted_at = acquisition.standby_term.demoted_at;
    term.preserved_to = acquisition.standby_term.preserved_to;
  }
  if (mixed.termless) succeed_patroni(txn, term);
  txn.puts.emplace_back(Key{KeyKind::leader, {}}, self.name, lease.id());
  txn.puts.emplace_back(Key{KeyKind::term, {}}, term, 0);
  if (new_timeline) {
    Key key{KeyKind::timeline, fmt::format("{}", *new_timeline)};
    if (rules.r1_unique_timelines) txn.compares.push_back(Compare{key, Compare::What::create, 0});
    model::TimelineRecord record{term.term, self.name, fmt::format("{}/{}", self.run_id, ++nonces), 0, {}};
    if (auto at = own_position()) {
      record.parent = at->timeline;
      record.begins = at->lsn;
    }
    txn.puts.emplace_back(key, record, 0);
  }
  if (new_sync) {
    if (rules.w6_takeover_writes_sync) txn.puts.emplace_back(Key{KeyKind::sync, {}}, *new_sync, 0);
  }
  lease.taking();
  acquisition.compared = c().leader ? c().leader->mod : 0;
  emit(std::move(txn), fmt::format("{}, term {}", why, term.term), TxnFor::acquire);
}

// Only who has begun the newest timeline, and stopped on it, may go on writing on it. Whoever took the lock and was never
// promoted ends on an older one, which another member may have led further: it begins a timeline as everybody else does.
bool Core::Impl::at_rest_on_own_timeline() const {
  const auto& term = c().term && !etcd.reset_at ? c().term : etcd.last_known.term;
  const auto& timelines = etcd.reset_at ? etcd.last_known.timelines : c().timelines;
  if (!stopped() || !pg().wal_end || !term || term->value.cause == kStandbyTerm || pg().wal_end->timeline != term->value.timeline) return false;
  auto record = timelines.find(pg().wal_end->timeline);
  return record == timelines.end() || record->second.value.node == self.name;
}

// From a frozen voter that has more than we have and may not lead (W8).
void Core::Impl::fetch_missing_wal(const std::string& ahead, const model::Keyed<Promise>& mine) {
  const Promise& theirs = c().promises.at(ahead).value;
  auto member = c().members.find(ahead);
  if (member == c().members.end()) return;
  d.state += fmt::format("; fetching the remaining WAL from {}, which cannot be promoted", ahead);
  if (stopped()) return start_frozen();
  if (restart_outgrown()) return;
  // Streaming from a frozen standby releases no commit: only a primary counts acknowledgements.
  bool reached = running() && pg().answers->flush_lsn >= theirs.position.lsn;
  PgConfig want = standby_config(reached ? PgConfig::Upstream::frozen : PgConfig::Upstream::member);
  if (reached) {
    want.freeze_nonce = freeze->nonce + "-w8";
  } else {
    want.upstream_member = ahead;
    want.upstream_conn_url = member->second.value.conn_url;
  }
  if (!configured(want, "fetching WAL from a replica that cannot be promoted") || !reached) return;
  auto position = own_position();
  if (pg().answers->frozen_nonce != want.freeze_nonce || !position || !dcs_ready()) return;
  Promise renewed = mine.value;
  renewed.position = *position;
  emit(Txn{{Compare{Key{KeyKind::promise, self.name}, Compare::What::mod, mine.mod}, unchanged(KeyKind::leader, c().leader)},
           {Write{Key{KeyKind::promise, self.name}, renewed, 0}},
           {}},
       fmt::format("caught up with {}", ahead), TxnFor::other);
}

bool Core::Impl::lock_was_released() const { return c().released && c().term && c().released->mod > c().term->mod; }

std::string Core::Impl::why_leader_is_gone() const {
  const std::string leader = c().term ? c().term->value.leader : "";
  const model::Term term = current_term();
  if (lock_was_released()) return leader + " released the leader lock";
  if (!c().leader) return fmt::format("the lease of {} ended", leader);
  const auto own = c().suspects.find(leader);
  if (own != c().suspects.end() && own->second.value.term == term) return fmt::format("PostgreSQL of {} ended unexpectedly", leader);
  for (const auto& [name, suspicion] : c().suspects) {
    if (suspicion.value.term == term && suspicion.value.leader == leader) return fmt::format("{} was lost: {}", leader, suspicion.value.evidence);
  }
  return leader + " was lost";
}

// A former primary that is behind a position which a standby had received from it has lost WAL (H4). A power loss can erase
// every local trace of that. Its promise then proves nothing to a candidate that lacks this WAL too.
static bool hides_lost_wal(const model::ClusterView& cluster, const std::string& voter, const model::Position& promised, const model::Position& candidate) {
  const auto led = cluster.timelines.find(promised.timeline);
  if (led == cluster.timelines.end() || led->second.value.node != voter) return false;
  return std::ranges::any_of(cluster.timelines, [&](const auto& later) {
    const model::TimelineRecord& record = later.second.value;
    return record.parent == promised.timeline && std::max(promised, candidate) < model::Position{promised.term, record.parent, record.begins};
  });
}

void Core::Impl::try_takeover(const model::Keyed<Promise>& mine) {
  std::string why;
  if (!election_wanted(why) && c().leader && c().leader->value != mine.value.leader) return;
  if (!c().sync || c().sync->value.standbys.empty() || !i_am_voter()) return;
  if (c().leader && (c().sync->value.leader != c().leader->value || switchover_open())) return;
  const model::SyncState& s = c().sync->value;

  std::vector<std::pair<std::string, const model::Keyed<Promise>*>> counted;
  for (const auto& [name, promise] : c().promises) {
    // One of another term is about to be withdrawn; in a restored etcd its voter may be streaming again (W13).
    const bool of_this_term = promise.value.term == (c().term ? c().term->value.term : 0);
    if (rules.h4_not_behind_voters && hides_lost_wal(c(), name, promise.value.position, mine.value.position)) continue;
    if (promise.value.state == Promise::State::active && of_this_term && s.standbys.contains(name)) counted.emplace_back(name, &promise);
  }
  int needed = s.quorum + 1;
  if (!rules.w5_quorum_from_key) needed = static_cast<int>(s.standbys.size()) - std::max(1, config().synchronous_node_count) + 1;
  if (static_cast<int>(counted.size()) < needed) {
    d.state += fmt::format("; {} of {} required replicas reported their LSN", counted.size(), needed);
    return;
  }

  // A requested candidate fetches the WAL that it lacks from the others.
  const std::string requested = requested_candidate();
  const auto is_requested = [&](const auto& voter) { return voter.first == requested; };
  if (std::ranges::any_of(counted, is_requested) && defers_to_candidate()) return start_frozen();

  // Somebody who is ahead and may lead leads. One who may not lead hands us its WAL first (W8).
  int rank = 0;
  std::string ahead;
  for (const auto& [name, promise] : counted) {
    if (name == self.name) continue;
    const model::Position& theirs = promise->value.position;
    if (theirs > mine.value.position) {
      if (promise->value.may_lead && requested != self.name) {
        d.state += fmt::format("; {} is ahead", name);
        return;
      }
      ahead = name;
    } else if (promise->value.may_lead && theirs == mine.value.position) {
      auto member = c().members.find(name);
      int priority = member == c().members.end() ? 1 : member->second.value.tags.failover_priority;
      if (priority > self.tags.failover_priority || (priority == self.tags.failover_priority && name < self.name)) ++rank;
    }
  }
  if (!ahead.empty() && rules.w8_not_behind_nofailover) return fetch_missing_wal(ahead, mine);
  if (bound_by_lease()) return;
  if (freeze->candidate_since == BootTime{}) freeze->candidate_since = now;
  if (now < freeze->candidate_since + rank * b.rank_step) {
    wake(freeze->candidate_since + rank * b.rank_step);
    return;
  }

  Txn txn;
  txn.compares.push_back(unchanged(KeyKind::leader, c().leader));
  txn.compares.push_back(unchanged(KeyKind::sync, c().sync));
  if (rules.w1_compare_promises) {
    for (const auto& [name, promise] : counted) {
      txn.compares.push_back(Compare{Key{KeyKind::promise, name}, Compare::What::mod, promise->mod});
      Promise consumed = promise->value;
      consumed.state = Promise::State::consumed;
      txn.puts.emplace_back(Key{KeyKind::promise, name}, consumed, 0);
    }
  }
  consume_failover_request(txn);
  acquisition.last_leader = why_leader_is_gone();
  take_lock(std::move(txn), "failover", next_timeline(), sync_after(s.leader),
            fmt::format("{} of {} required replicas reported their LSN; none is ahead of {}", counted.size(), needed, format_lsn(mine.value.position.lsn)));
}

// What a member has said since our PostgreSQL stopped.
const Peer* Core::Impl::answer_since_stop(const std::string& name) const {
  auto peer = v->peers.find(name);
  return peer != v->peers.end() && peer->second.api_answered && peer->second.asked_at >= server.stopped_since ? &peer->second : nullptr;
}

// The key can be on this member's lease although it does not own the lock: an acquisition landed late, or a change of
// term failed. It would then never expire. Returns true if it is being deleted.
bool Core::Impl::release_unusable_lock() {
  if (!c().leader || c().leader->lease != lease.id() || lease.id() == 0 || writability.may_write) return false;
  emit(Txn{{Compare{Key{KeyKind::leader, {}}, Compare::What::mod, c().leader->mod}},
           {Write{Key{KeyKind::released, {}}, model::Released{newest_term, self.name}, 0}},
           {Key{KeyKind::leader, {}}}},
       "the leader lock names this member, but this member cannot be promoted", TxnFor::release);
  return true;
}

bool Core::Impl::voters_have_no_more(const model::Position& end, bool chosen) {
  // Only voters count as words; but whoever is known to have more is heard.
  int needed = sync_active() && !c().sync->value.standbys.empty() ? c().sync->value.quorum + 1 : 0;
  std::set<std::string> others;
  if (sync_active()) others = c().sync->value.standbys;
  for (const auto& [name, member] : c().members) {
    if (name != self.name) others.insert(name);
  }
  int words = 0;
  for (const std::string& name : others) {
    probe(name, 300ms);
    std::optional<model::Position> theirs;
    auto promise = c().promises.find(name);
    if (promise != c().promises.end() && promise->second.value.state == Promise::State::active) theirs = promise->second.value.position;
    const Peer* peer = answer_since_stop(name);
    if (peer != nullptr && peer->position) theirs = std::max(theirs.value_or(model::Position{}), position_on(peer->timeline, *peer->position));
    bool voter = sync_active() && c().sync->value.standbys.contains(name);
    if (voter && !theirs && peer != nullptr && peer->no_data) ++words;
    auto asked = v->peers.find(name);
    if ((asked == v->peers.end() || asked->second.asked_at < server.stopped_since) && !theirs && !voter) {
      d.state = fmt::format("this member last held the leader lock; requesting the position of {}", name);
      return false;
    }
    if (!theirs) continue;
    if (*theirs > end) {
      d.state = fmt::format("{} has more WAL than this member: an election is required", name);
      if (stopped() && local_ready() && !pg().novote && !chosen) emit(MarkNovote{}, d.state);
      if (running() && dcs_ready() && !lease.owns_lock()) release_unusable_lock();
      return false;
    }
    if (voter) ++words;
  }
  if (words >= needed) return true;
  d.state = fmt::format("this member last held the leader lock; {} of {} voters confirm that they are not ahead of it", words, needed);
  return false;
}

// A disk can lose the end of its WAL (a PANIC on fsync, a cache that lied, H4). After an unclean end the former leader
// believes itself only on the word of q + 1 voters that they have no more: each acknowledged write is on one of them.
//
// A voter without data gives its word, too: a data directory in the sync set is never emptied by us (W9), so its disk was
// lost. Either that is the only fault, and then our own WAL is whole; or both disks lost the same write, which nobody
// can bring back. Without this one lost disk and one power loss would stop the cluster for ever.
bool Core::Impl::own_wal_is_whole() {
  if (!rules.h4_not_behind_voters) return true;
  // Nobody else has anything left: what is here is the most that there is, also after a PANIC.
  const bool only_copy = sync_active() && !c().sync->value.standbys.empty() && c().sync->value.leader == self.name &&
                         std::ranges::all_of(c().sync->value.standbys, [&](const std::string& name) {
                           probe(name, 300ms);
                           const Peer* peer = answer_since_stop(name);
                           return peer != nullptr && peer->no_data;
                         });
  if (only_copy) return true;
  // The choice by what all disks hold is younger than the mark (D2), as long as nothing was written since. And a copy that has
  // been elected was made before that: nobody else will confirm it.
  const model::TermRecord& term = c().term->value;
  const bool chosen = term.cause == "recovery" && !pg().timeline_starts.contains(term.timeline) && !pg().exit_after_panic;
  if (pg().novote && (chosen || pg().fresh_copy)) {
    if (local_ready()) emit(ClearNovote{}, "this member was elected with its current data");
    return false;
  }
  if (pg().novote) {  // durable: until a leader lists this member again
    start_standby(has_voters() ? "local WAL may be incomplete: an election is required" : kDoubtfulWal);
    return false;
  }
  bool clean = pg().control && (pg().control->state == model::ControlState::shut_down ||
                                pg().control->state == model::ControlState::shut_down_in_recovery);
  if (stopped() && clean) return true;
  // By the term in which its timeline was begun, then by LSN: an old primary may have run further on a timeline that was
  // left. One that etcd does not know counts as new.
  const model::Position end = stopped() ? position_on(pg().wal_end->timeline, pg().wal_end->lsn)
                                        : position_on(pg().answers->timeline, pg().answers->flush_lsn);
  // What it was chosen with is still here, whatever a person has left to others.
  const auto begun = c().timelines.find(term.timeline);
  const bool has_fork = begun != c().timelines.end() && begun->second.value.parent == end.timeline && end.lsn >= begun->second.value.begins;
  if (chosen && has_fork) return true;
  // Elected and never promoted: nothing was written in our term, and here is still all that was promised. Whoever has
  // more had it from before, and the voters did without it.
  auto mine = c().promises.find(self.name);
  if (mine != c().promises.end() && c().term->value.cause == "failover" && mine->second.value.term < c().term->value.term &&
      !pg().timeline_starts.contains(c().term->value.timeline) && end >= mine->second.value.position) {
    return true;
  }
  // It still has the WAL with which it acquired the lock, so only WAL of its own timeline would show a loss.
  const bool awaits_promotion = sync_active() && has_fork && begins_a_timeline() && !pg().timeline_starts.contains(term.timeline);
  return voters_have_no_more(awaits_promotion ? model::Position{term.term, term.timeline, Lsn{}} : end, chosen);
}

// The former leader with its own data. Nobody can have led since: term and sync name it, and the transaction compares both.
void Core::Impl::try_return() {
  say(Situation::returns);
  observe(50ms);
  if (!dcs_ready() || !lane_idle(Lane::local) || paused()) return;
  const bool unfit = pg().novote || !present() || now < retry.lead_at || promotion_barred();
  if (unfit && release_unusable_lock()) return;
  if (promotion_barred()) return start_standby(why_promotion_barred());
  if (now < retry.lead_at) {
    d.state = "could not serve as the primary: temporarily not competing for the leader lock";
    return wake(retry.lead_at);
  }
  if (mixed.termless) return start_standby("waiting for the lock that Patroni held to expire");  // M1
  bool mine = c().term && (c().term->value.leader == self.name || !rules.w6_takeover_writes_sync) &&
              (!sync_active() || c().sync->value.leader == self.name);
  if (!mine || !present()) return c().leader ? void() : start_standby("no leader yet");
  if (stopped() && !pg().all_dead && rules.g1_all_dead) {
    d.state = "waiting for all processes of the previous postmaster to exit";
    return;
  }
  if (stopped() && !pg().wal_end) {
    if (local_ready()) measure("checking whether local WAL is complete");
    return;
  }
  if (!stopped() && pg().process != model::PgProcess::running) return;
  if (!term_of(stopped() ? pg().wal_end->timeline : running() ? pg().answers->timeline : 0)) {
    return start_standby("the local timeline does not match the record in etcd");
  }
  if (!own_wal_is_whole()) return;
  Txn txn;
  txn.compares.push_back(unchanged(KeyKind::leader, c().leader));
  txn.compares.push_back(unchanged(KeyKind::sync, c().sync));
  std::optional<model::SyncState> same;
  if (sync_active()) same = c().sync->value;
  // Stopped, it goes on where it was; a running standby is promoted, which begins a timeline.
  std::optional<uint32_t> timeline;
  if (!stopped() || !at_rest_on_own_timeline()) timeline = next_timeline();
  take_lock(std::move(txn), "return", timeline, same, "the former leader is resuming with its own data");
}

// The old leader has stopped and named us; having its whole WAL we take the lock (S1).
void Core::Impl::try_switchover_end() {
  const model::Switchover& s = c().switchover->value;
  d.state = fmt::format("taking over from {} at {}", s.from, format_lsn(s.shutdown_lsn.value_or(Lsn{})));
  observe(10ms);
  if (!dcs_ready() || !running() || !pg().answers->in_recovery || !self.tags.may_lead() || pg().novote) return;
  if (s.handover ? promotion_barred() : watchdog_failed()) return;  // the operator can retry pre_promote at once
  if (!s.shutdown_lsn || pg().answers->flush_lsn < *s.shutdown_lsn) {
    if (rules.h1_handover_covers_end) return;
  }
  if (!term_of(pg().answers->timeline)) return;
  Txn txn;
  txn.compares.push_back(unchanged(KeyKind::leader, c().leader));
  txn.compares.push_back(unchanged(KeyKind::sync, c().sync));
  if (rules.h2_cancel_before_restart || rules.s1_abort_by_cas) txn.compares.push_back(unchanged(KeyKind::switchover, c().switchover));
  model::Switchover done = s;
  done.state = model::Switchover::State::done;
  txn.puts.emplace_back(Key{KeyKind::switchover, {}}, done, 0);
  if (c().failover && c().failover->value.present()) {
    txn.puts.emplace_back(Key{KeyKind::failover, {}}, model::FailoverRequest{}, 0);
  }
  std::optional<model::SyncState> sync_next;
  if (sync_active()) sync_next = sync_after(s.from);
  take_lock(std::move(txn), s.handover ? "handover" : "switchover", next_timeline(), sync_next,
            fmt::format("{} stopped at {}, which is flushed here", s.from, format_lsn(*s.shutdown_lsn)));
}

BootTime Core::Impl::last_lease_ended() const {
  return etcd.leader_seen_at + (now < etcd.longer_leases.first ? std::max(b.ttl, etcd.longer_leases.second) : b.ttl);
}

// A server that refuses the login, for example during a smart shutdown, is still the one that this member streams from.
bool Core::Impl::shows_primary(const FetchHistory& query, const Completion& done) const {
  if (done.outcome == Completion::Outcome::done) return upstream() != nullptr && upstream()->from == query.from && !upstream()->in_recovery;
  return done.text.find("FATAL") != std::string::npos && running() && pg().answers->streaming_from == query.from;
}

// L9. An agent with that name proves nothing, because it may belong to another server.
bool Core::Impl::last_primary_may_run(const std::string& name) {
  if (!rules.l9_last_primary_stopped || !last_primary.knows(name)) return false;
  if (auto query = last_primary.next_query(now)) emit(std::move(*query), "checking whether the last primary has stopped");
  wake(now + LastPrimary::kQueryInterval);
  return !last_primary.was_queried(now) || last_primary.responded_as_primary(now, b.ttl);
}

// Asynchronous mode, as Patroni: by lease, the healthiest that can be reached. A key that vanished has expired only if it
// was released, or its owner's agent says that it is no primary, or ttl has passed since it was last seen owned (L3).
void Core::Impl::race_for_lock() {
  d.state = "no leader: racing for the lock";
  observe(50ms);
  const std::string old = c().term ? c().term->value.leader : "";
  const bool may_run = !lock_was_released() && old != self.name && !has_voters() && last_primary_may_run(old);
  if (last_primary.responded_as_primary(now, b.ttl)) {
    d.state = fmt::format("no leader: {} is still a primary", last_primary.name());
    d.problems.push_back(fmt::format("PostgreSQL on {} still runs as a primary without the leader lock; start its agent, or stop that server", last_primary.name()));
  }
  if (promotion_barred()) return start_standby(why_promotion_barred());
  // A copy that was made and not confirmed yet is as good as any asynchronous standby.
  const bool doubtful = pg().novote && !pg().fresh_copy;
  if (!dcs_ready() || !running() || !pg().answers->in_recovery || !self.tags.may_lead() || doubtful) {
    if (stopped()) start_standby("no leader yet");
    if (doubtful) d.state = kDoubtfulWal;
    if (!self.tags.may_lead()) {
      d.state = "no leader: this member cannot be promoted (nofailover); if no other member has data, remove the tag from a member that does";
    }
    return;
  }
  probe_all(300ms);
  // In quorum mode only the mutation of L3 comes here: an election by positions that were asked for, as soon as the key is
  // gone.
  const bool polled = has_voters();
  int words = 1;
  BootTime vanished = etcd.leader_seen_at;
  const bool released = lock_was_released();
  bool expired = now >= last_lease_ended();
  auto old_peer = v->peers.find(old);
  bool resigned = old == self.name || (old_peer != v->peers.end() && old_peer->second.asked_at > vanished &&
                                       old_peer->second.api_answered && !old_peer->second.is_primary);
  const bool may_be_supported = grantor.timeout() > Duration{} && sync_active() && !c().sync->value.standbys.empty();
  if (may_be_supported && !released && !resigned && !polled && rules.q7_no_race_beside_lease) {
    d.state = fmt::format("no leader: {} may still be a primary under the replica lease; enable synchronous_mode again, or run: pgdba cluster recover", old);
    return;
  }
  if (!released && !expired && !resigned && !polled) {
    wake(last_lease_ended());
    d.state = "no leader: waiting for the previous lease to expire";
    return;
  }
  if (may_run || defers_to_candidate()) return;
  const bool requested = requested_candidate() == self.name;
  if (!requested && on_outdated_timeline()) return;
  if (!requested && c().status && lag_bytes(c().status->value.optime, pg().answers->flush_lsn) > config().maximum_lag_on_failover) {
    d.state = "no leader: this member's replication lag is too high";
    return;
  }
  for (const auto& [name, member] : c().members) {
    if (name == self.name || !member.value.tags.may_lead()) continue;
    auto peer = v->peers.find(name);
    if (peer == v->peers.end() || peer->second.answered_at <= vanished) return;  // the probe is under way
    if (!peer->second.api_answered) continue;
    if (polled && peer->second.position && c().sync->value.standbys.contains(name)) ++words;
    if (peer->second.is_primary && !polled) {
      d.state = fmt::format("no leader: {} is still a primary", name);
      return;
    }
    if (!peer->second.may_lead || requested || (missing_from_failsafe_key(name) && !missing_from_failsafe_key(self.name))) continue;
    if (peer->second.position && *peer->second.position > pg().answers->flush_lsn && peer->second.timeline >= pg().answers->timeline) {
      d.state = fmt::format("no leader: {} is ahead", name);
      return;
    }
    // The wait is limited, because the preferred member may be unable to acquire the lock.
    const bool preferred = name != old && member.value.tags.failover_priority > self.tags.failover_priority;
    const bool level = peer->second.position == pg().answers->flush_lsn && peer->second.timeline >= pg().answers->timeline;
    if (preferred && level && now < last_lease_ended() + b.ttl) {
      d.state = fmt::format("no leader: {} has the same WAL position and a higher failover_priority", name);
      return;
    }
  }
  if (polled && words <= c().sync->value.quorum) return;
  Txn txn;
  txn.compares.push_back(Compare{Key{KeyKind::leader, {}}, Compare::What::create, 0});
  txn.compares.push_back(unchanged(KeyKind::sync, c().sync));
  std::optional<model::SyncState> sync_next;
  if (polled) sync_next = sync_after(c().sync->value.leader);
  consume_failover_request(txn);
  acquisition.last_leader = why_leader_is_gone();
  take_lock(std::move(txn), "lease", next_timeline(), sync_next, "this is the healthiest reachable member");
}

void Core::Impl::release_lock(const std::string& why) {
  if (!dcs_ready() || !lease.owns_lock()) return;
  emit(Txn{{Compare{Key{KeyKind::leader, {}}, Compare::What::mod, lease.lock_mod()}},
           {Write{Key{KeyKind::released, {}}, model::Released{newest_term, self.name}, 0}},
           {Key{KeyKind::leader, {}}}},
       why, TxnFor::release);
}

}  // namespace pgdba::ha
