// Suspicion, freeze, promise, unfreeze: sections 4.1 to 4.3 and 4.5 of the design.
//
// Invariant: while an active promise of ours may be in etcd, or may still land there, this member's PostgreSQL
// acknowledges nobody and cannot start to, whoever starts it. So the order is: durable record, frozen files, proof that
// the walreceiver is gone, position, promise; and back: withdrawn by compare-and-swap (or seen consumed), then the record
// goes, then streaming.
#include <algorithm>
#include <fmt/format.h>

#include "ha/impl.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;
using model::PgConfig;
using model::Promise;

// The leader that we should stream from does not feed us. Evidence is a connection that ended and ports that refuse, or an
// address that is gone, twice, at least suspect_gap apart. A peer that does not answer is not dead: then a lease decides,
// either the replica lease or that of etcd.
void Core::Impl::watch_leader() {
  std::string leader = leader_name();
  model::Term term = c().term ? c().term->value.term : 0;
  auto mine = c().suspects.find(self.name);
  bool streams_now = running() && pg().answers->streaming_from == leader;
  if (leader_check.term != term) {
    leader_check = LeaderCheck{};
    leader_check.term = term;
  }
  if (streams_now || leader.empty() || !sources.relay.empty() || follows_archive()) {
    leader_check.failed = 0;
  } else if (present() && pg().control) {
    observe(100ms);
    auto peer = v->peers.find(leader);
    if (peer != v->peers.end() && peer->second.answered_at > leader_check.last_probe) {
      const Peer& p = peer->second;
      leader_check.last_probe = p.answered_at;
      using Port = Peer::Port;
      bool refused = p.pg_port == Port::refused && p.api_port == Port::refused;
      bool gone = p.pg_port == Port::unreachable && p.api_port == Port::unreachable;
      if (!refused && !gone) {
        leader_check.failed = 0;
      } else if (leader_check.failed == 0 || p.asked_at >= leader_check.last_failed + b.suspect_gap) {
        ++leader_check.failed;
        leader_check.refused = refused;
        leader_check.last_failed = p.asked_at;
        leader_check.evidence = refused ? "replication disconnected; PostgreSQL and the REST API refuse connections" : "replication disconnected; the address is unreachable";
      }
    }
    probe(leader, b.suspect_gap);
  }
  const bool cut_off = leader_is_cut_off();
  const bool silent = leader_is_silent();
  if (!dcs_ready()) return;
  if (silent && leader_check.failed < 2) leader_check.evidence = "neither its agent nor PostgreSQL responded within failure_timeout";
  if (cut_off) leader_check.evidence = "its agent sends heartbeats, but connections to PostgreSQL fail";
  bool suspect = leader_check.failed >= 2 || silent || cut_off;
  if (suspect && (mine == c().suspects.end() || mine->second.value.term != term)) {
    emit(Txn{{Compare{Key{KeyKind::leader, {}}, Compare::What::mod, c().leader ? c().leader->mod : 0}},
             {Write{Key{KeyKind::suspect, self.name}, model::Suspicion{term, leader, leader_check.evidence}, lease.id()}},
             {}},
         fmt::format("{} of term {}: {}", leader, term, leader_check.evidence), TxnFor::suspicion);
  } else if (!suspect && mine != c().suspects.end()) {
    emit(Txn{{}, {}, {Key{KeyKind::suspect, self.name}}}, "the leader is no longer suspected", TxnFor::suspicion);
  }
}

// q + 1 voters suspect the leader of this term at one time (a suspicion that ends is deleted, and it is leased); or the
// leader's own agent says that its postgres is dead.
bool Core::Impl::suspected_enough() const {
  if (!c().leader || !c().term || !c().sync) return false;
  int count = 0;
  for (const auto& [name, key] : c().suspects) {
    if (key.value.term != c().term->value.term || key.value.leader != c().leader->value) continue;
    if (name == c().leader->value) return true;
    if (c().sync->value.standbys.contains(name)) ++count;
  }
  return count >= (rules.w12_suspect_before_freeze ? c().sync->value.quorum + 1 : 1);
}

bool Core::Impl::switchover_open() const {
  if (!c().switchover || !c().leader || !c().term) return false;
  const model::Switchover& s = c().switchover->value;
  if (s.state != model::Switchover::State::draining && s.state != model::Switchover::State::stopped) return false;
  if (s.from != c().leader->value || s.term != c().term->value.term) return false;
  return now < etcd.switchover_seen.second + std::chrono::milliseconds(s.hold_ms);
}

// W13: an agent that was restarted since has not seen that etcd was replaced, but others say so until `sync` is written anew.
bool Core::Impl::etcd_doubted() const {
  if (etcd.reset_at) return true;
  return rules.w13_etcd_reset && std::ranges::any_of(c().members, [](const auto& each) { return each.second.value.etcd_reset; });
}

bool Core::Impl::election_wanted(std::string& why) const {
  if (!sync_wanted() || !sync_active() || paused() || !i_am_voter() || etcd_doubted() || mixed.termless) return false;
  const model::SyncState& s = c().sync->value;
  if (s.standbys.empty() || (c().leader && s.leader != c().leader->value)) return false;
  if (!c().leader) {
    why = "no member owns the leader lock";
    return true;
  }
  if (c().leader->value == self.name) return false;
  if (c().intents.contains(c().leader->value) || switchover_open()) return false;
  model::Term term = c().term ? c().term->value.term : 0;
  auto vain = votes.in_vain.find(term);
  if (rules.w12_suspect_before_freeze && vain != votes.in_vain.end() && now < vain->second + b.ttl) return false;
  if (!suspected_enough()) return false;
  why = fmt::format("a quorum of replicas cannot reach {}", c().leader->value);
  return true;
}

void Core::Impl::begin_freeze(const std::string& why) {
  if (!local_ready() || note_streamed_timeline()) return;
  votes.withdrawn_mod = 0;
  freeze = Freeze{};
  freeze->term = c().term ? c().term->value.term : 0;
  freeze->leader = c().leader ? c().leader->value : (c().sync ? c().sync->value.leader : "");
  freeze->nonce = fmt::format("{}-{}", self.run_id, ++nonces);
  freeze->since = now;
  if (running()) {
    if (auto term = term_of(pg().answers->timeline)) {
      freeze->early = model::Position{*term, pg().answers->timeline, pg().answers->flush_lsn};
    }
  }
  emit(WriteFreezeRecord{{freeze->term, freeze->leader, c().cluster_id, freeze->nonce}}, why);
  observe(10ms);
}

void Core::Impl::frozen() {
  if (freeze && !freeze->said.empty()) d.state = freeze->said;
  observe(20ms);
  if (!dcs_ready() || under_way<ClearFreezeRecord>()) return;
  auto mine = c().promises.find(self.name);
  bool exists = mine != c().promises.end();
  if (exists && mine->second.value.state == Promise::State::active) {
    if (etcd_doubted() && rules.w13_etcd_reset) return withdraw("etcd was wiped or restored");
    return promised(mine->second);
  }
  if (exists && freeze && freeze->promised_at != BootTime{}) {
    // It was active and is not any more: counted by a take-over, or withdrawn by us.
    return unfreeze(mine->second.value.state == Promise::State::consumed ? "the election has finished" : "the LSN report was withdrawn");
  }
  if (exists && votes.withdrawn_mod != 0 && mine->second.mod == votes.withdrawn_mod) return unfreeze("the LSN report was withdrawn");
  if (freeze && !freeze->uncertain) return freezing();
  // A record from before this agent's time, or a promise without an answer: it may still land. Writing `withdrawn` over
  // the revision that it compares settles it, whichever comes first (W2).
  if (rules.w2_withdraw_by_cas) return withdraw(freeze ? "etcd did not acknowledge the LSN report" : "this member joined the election before the agent started");
  unfreeze("no LSN report was recorded");
}

void Core::Impl::freezing() {
  if (!v->freeze_record) {
    if (lane_idle(Lane::local)) freeze.reset();  // it could not be written
    return;
  }
  std::string why;
  if (!freeze->promise_sent && !election_wanted(why)) return unfreeze("an election is no longer needed");
  // The last leader's timeline may have come in the moment of the freeze.
  if (!freeze->promise_sent && note_streamed_timeline()) return;

  PgConfig want = standby_config(PgConfig::Upstream::frozen);
  want.freeze_nonce = freeze->nonce;
  std::optional<model::Position> position;
  if (!configured(want, "an election is in progress")) {
    if (!rules.w3_freeze_proof && freeze->early) position = freeze->early;  // the mutation believes the reload
    if (!position) return;
  } else if (pg().process == model::PgProcess::stopped) {
    if (!pg().all_dead) return;
    position = own_position();
    if (!position) {
      if (!pg().wal_end && local_ready()) measure("position of a stopped voter");
      if (pg().wal_end) d.state = "cannot report an LSN for the election: the local timeline does not match the record in etcd";
      return;
    }
  } else {
    if (freeze->config_at == BootTime{}) freeze->config_at = now;
    bool proved = running() && pg().answers->frozen_nonce == freeze->nonce;
    if (!rules.w3_freeze_proof) proved = true;
    if (!proved) {
      // No proof in the budget: a stopped postmaster acknowledges nobody either.
      if (now >= freeze->config_at + b.freeze_proof && local_ready()) stop_now("the freeze could not be verified in time");
      wake(freeze->config_at + b.freeze_proof);
      observe(10ms);
      return;
    }
    position = rules.w4_position_after_freeze ? own_position() : freeze->early;
    if (!position) {
      if (now >= freeze->config_at + b.freeze_proof && local_ready()) stop_now("could not determine the WAL position while PostgreSQL is running");
      return;
    }
  }
  if (freeze->promise_sent) return;
  auto mine = c().promises.find(self.name);
  Promise promise{Promise::State::active, freeze->term, freeze->leader, *position, self.tags.may_lead() && !promotion_barred(), self.run_id};
  freeze->promise_sent = true;
  emit(Txn{{Compare{Key{KeyKind::promise, self.name}, Compare::What::mod, mine == c().promises.end() ? 0 : mine->second.mod},
            Compare{Key{KeyKind::leader, {}}, Compare::What::mod, c().leader ? c().leader->mod : 0}},
           {Write{Key{KeyKind::promise, self.name}, promise, 0}},
           {}},
       fmt::format("streaming stopped at {} on timeline {}", format_lsn(position->lsn), position->timeline), TxnFor::promise);
}

void Core::Impl::promised(const model::Keyed<Promise>& mine) {
  if (!freeze) {  // an agent that started into it
    freeze = Freeze{};
    freeze->term = mine.value.term;
    freeze->leader = mine.value.leader;
    freeze->nonce = v->freeze_record ? v->freeze_record->nonce : "";
    freeze->since = now;
  }
  if (freeze->promised_at == BootTime{}) freeze->promised_at = now;
  freeze->uncertain = false;
  d.state = fmt::format("streaming stopped for the election; reporting last LSN {}", format_lsn(mine.value.position.lsn));

  bool newer = c().term && c().term->value.term > mine.value.term;
  if (newer) return withdraw(fmt::format("term {} already has a leader", c().term->value.term));
  if (mixed.termless) return withdraw("Patroni holds the leader lock or can acquire it");
  if (!sync_wanted()) return withdraw("synchronous mode was disabled");
  if (c().leader && c().leader->value == mine.value.leader) {
    auto peer = v->peers.find(mine.value.leader);
    bool answers = peer != v->peers.end() && peer->second.asked_at > freeze->promised_at && peer->second.pg_port == Peer::Port::accepted;
    bool beats = c().beat && c().beat->mod > mine.mod;
    if (answers && beats) return withdraw("the leader is alive");
    if (now >= freeze->promised_at + b.ttl) return withdraw("no takeover occurred within ttl");
    wake(freeze->promised_at + b.ttl);
    probe(mine.value.leader, 200ms);
  }
  if (promotion_barred()) {
    d.state = why_promotion_barred();
    return mine.value.may_lead ? withdraw(d.state) : start_frozen();  // other voters must not wait for this one
  }
  if (self.tags.may_lead()) return try_takeover(mine);
  start_frozen();  // somebody who may lead fetches what we are ahead (W8)
  // Each voter says it, so that an operator reads it wherever he looks.
  const bool somebody = std::ranges::any_of(c().promises, [&](const auto& p) {
    return p.second.value.state == Promise::State::active && p.second.value.may_lead && c().sync && c().sync->value.standbys.contains(p.first);
  });
  if (!somebody && c().sync) {
    d.state += fmt::format("; no frozen voter can be promoted (nofailover): bring {} back with its data, or remove the tag from a voter",
                           c().sync->value.leader);
  }
  freeze->said = d.state;
}

// Nothing can stream in, so the promise stays true; others can stream from here.
void Core::Impl::start_frozen() {
  if (!stopped() || !present() || !local_ready() || (!pg().all_dead && rules.g1_all_dead) || !may_start()) return;
  PgConfig want = standby_config(PgConfig::Upstream::frozen);
  want.freeze_nonce = freeze->nonce;
  if (configured(want, "frozen")) emit(StartPg{false}, "replicas exchange WAL during the election");
}

void Core::Impl::withdraw(const std::string& why) {
  if (!dcs_ready()) return;
  auto mine = c().promises.find(self.name);
  model::Revision mod = mine == c().promises.end() ? 0 : mine->second.mod;
  Promise promise;
  if (mine != c().promises.end()) promise = mine->second.value;
  promise.state = Promise::State::withdrawn;
  promise.run_id = self.run_id;
  emit(Txn{{Compare{Key{KeyKind::promise, self.name}, Compare::What::mod, mod}},
           {Write{Key{KeyKind::promise, self.name}, promise, 0}},
           {}},
       why, TxnFor::withdraw);
  if (freeze) freeze->uncertain = true;  // only etcd's word ends it
}

void Core::Impl::unfreeze(const std::string& why) {
  if (freeze && c().leader && c().term && c().term->value.term == freeze->term) votes.in_vain[freeze->term] = now;
  if (v->freeze_record) {
    if (local_ready()) emit(ClearFreezeRecord{}, why);
    if (under_way<ClearFreezeRecord>()) freeze.reset();
    return;
  }
  freeze.reset();
}

}  // namespace pgdba::ha
