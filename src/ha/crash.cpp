// The owner of the lock whose postgres died (section 5): hand over to a member that has all of our WAL, else let the
// voters elect, else restart in place. In this order, for a hand-over is faster than crash recovery and as safe.
//
// Invariant: nothing is handed over or restarted before every process of the dead postmaster is gone (G1), and nothing is
// restarted while a hand-over of ours may still land (H2).
#include <algorithm>
#include <fmt/format.h>

#include "ha/impl.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;
using State = model::Switchover::State;

// Whether the lock may be handed to this member, as far as etcd tells.
bool Core::Impl::may_take_over(const std::string& name, const model::Member& member) const {
  if (name == self.name || !member.tags.may_lead() || member.leaving_sync) return false;
  return !sync_active() || !sync_wanted() || c().sync->value.standbys.contains(name);
}

// What postgres left on the disk may lack what it acknowledged (H4).
bool Core::Impl::wal_may_be_incomplete() const { return rules.h4_not_behind_voters && ((pg().novote && !pg().fresh_copy) || pg().exit_after_panic); }

// Offers the lock to a standby that has flushed all of our WAL (H1), preferring a high failover_priority to a fast answer.
// True: it has, or still waits for their answers.
bool Core::Impl::hand_over() {
  std::vector<std::string> candidates;
  int awaited = 0;  // the highest failover_priority of the members that may still become candidates
  for (const auto& [name, member] : c().members) {
    if (!may_take_over(name, member.value) || runs_patroni(name)) continue;
    probe(name, 50ms);
    auto peer = v->peers.find(name);
    if (peer == v->peers.end() || peer->second.asked_at < tenure.crashed_at) {
      awaited = std::max(awaited, member.value.tags.failover_priority);
      continue;
    }
    if (!peer->second.api_answered || !peer->second.running || peer->second.is_primary || !peer->second.position) continue;
    if (!peer->second.may_lead) continue;
    bool covers = *peer->second.position >= pg().wal_end->lsn && peer->second.timeline == pg().wal_end->timeline;
    if (covers || !rules.h1_handover_covers_end) {
      candidates.push_back(name);
    } else if (peer->second.streams) {
      awaited = std::max(awaited, member.value.tags.failover_priority);  // it may still be writing what it has received
    }
  }
  const auto priority = [&](const std::string& name) { return c().members.at(name).value.tags.failover_priority; };
  std::ranges::stable_sort(candidates, std::greater<>(), priority);
  if (awaited > (candidates.empty() ? 0 : priority(candidates.front())) && now < tenure.crashed_at + waits::kStandbysTellPosition) {
    wake(now + 50ms);
    return true;
  }
  if (!candidates.empty()) {
    tenure.handover_tried = true;
    offer_lock(candidates.front(), pg().wal_end->lsn,
               pg().exit_unexpected ? fmt::format("failover: PostgreSQL of {} ended unexpectedly", self.name)
                                    : fmt::format("failover: {} stopped its PostgreSQL, because {}", self.name,
                                                  watchdog_failed() ? "its watchdog failed" : "etcd or the server did not answer"),
               fmt::format("PostgreSQL exited at {}; {} has all of its WAL", format_lsn(pg().wal_end->lsn), candidates.front()));
    return true;
  }
  return false;
}

void Core::Impl::offer_lock(const std::string& to, Lsn wal_end, const std::string& history_reason, const std::string& why) {
  model::Switchover s;
  s.state = State::stopped;
  s.from = self.name;
  s.to = to;
  s.term = newest_term;
  s.handover = true;
  s.hold_ms = 1500;
  s.shutdown_lsn = wal_end;
  s.reason = history_reason;
  emit(Txn{{Compare{Key{KeyKind::leader, {}}, Compare::What::mod, lease.lock_mod()}, unchanged(KeyKind::switchover, c().switchover)},
           {Write{Key{KeyKind::switchover, {}}, s, 0}},
           {}},
       why, TxnFor::switchover);
}

void Core::Impl::handle_crash() {
  if (!tenure.crashed) {
    tenure.crashed = true;
    tenure.crashed_at = now;
    tenure.handover_tried = false;
    tenure.election_asked_at = {};
  }
  observe(20ms);
  if (!stopped()) {  // it came back: restart in place under way
    if (running()) tenure.crashed = false;
    return;
  }
  if (!pg().all_dead && rules.g1_all_dead) {
    d.state = "waiting for all processes of the previous postmaster to exit";
    return;
  }
  if (!dcs_ready()) return;
  if (pg().crashed_pid != 0 && member_key.lost) return;  // poolers need the crash report before they see a new leader
  // A disk that cannot be read keeps nobody from an election.
  const bool unreadable = !pg().wal_end && has_voters() && now >= tenure.crashed_at + waits::kWalRead;
  if (!unreadable && !local_ready()) return;
  if (!pg().wal_end && local_ready()) measure("determining the end of local WAL");
  if (!pg().wal_end && !unreadable) {
    if (now < tenure.crashed_at + waits::kWalRead) wake(tenure.crashed_at + waits::kWalRead);
    for (const auto& [name, member] : c().members) {
      if (may_take_over(name, member.value)) probe(name, 150ms);  // while that is read
    }
    return;
  }
  if (paused()) return;
  bool ours_open = c().switchover && c().switchover->value.from == self.name && c().switchover->value.state == State::stopped &&
                   c().switchover->value.term == newest_term;
  if (ours_open && now < etcd.switchover_seen.second + waits::kHandOver) {
    d.state = fmt::format("waiting for {} to take over", c().switchover->value.to);
    return;
  }
  // After a PANIC on the WAL (novote) our end of it proves nothing: no hand-over by position, only the voters.
  if (pg().wal_end && !tenure.handover_tried && !ours_open && !wal_may_be_incomplete() && hand_over()) return;
  if (!abort_switchover("the candidate did not take over")) return;

  // Voters that are not far enough behind a common end elect among themselves; our own word counts as enough suspicion.
  if (has_voters() && tenure.election_asked_at == BootTime{}) {
    tenure.election_asked_at = now;
    release_grants();
    emit(Txn{{Compare{Key{KeyKind::leader, {}}, Compare::What::mod, lease.lock_mod()}},
             {Write{Key{KeyKind::suspect, self.name},
                    model::Suspicion{newest_term, self.name, "its own agent: postgres died, every process is gone"}, lease.id()}},
             {}},
         "allowing the voters to elect a new leader", TxnFor::suspicion);
    return;
  }
  if (!pg().wal_end) {
    d.state = "could not read local WAL: waiting for the voters";
    return;
  }
  if (has_voters() && now < tenure.election_asked_at + waits::kElection) {
    d.state = "waiting for the voters";
    wake(tenure.election_asked_at + waits::kElection);
    return;
  }
  restart_in_place("no other member took over");
}

bool Core::Impl::abort_switchover(const std::string& why) {
  if (!rules.h2_cancel_before_restart || !rules.s1_abort_by_cas) return true;
  bool open = c().switchover && c().switchover->value.from == self.name &&
              (c().switchover->value.state == State::draining || c().switchover->value.state == State::stopped);
  // An offer without an answer may still land: writing over the revision that it compares settles it (H2).
  if (!open && !tenure.offer_uncertain) return true;
  if (!dcs_ready()) return false;
  model::Switchover aborted;
  if (open) aborted = c().switchover->value;
  aborted.from = self.name;
  if (!open) aborted.term = newest_term;
  aborted.state = State::aborted;
  aborted.reason = why;
  emit(Txn{{Compare{Key{KeyKind::switchover, {}}, Compare::What::mod, c().switchover ? c().switchover->mod : 0},
            Compare{Key{KeyKind::leader, {}}, Compare::What::mod, lease.lock_mod()}},
           {Write{Key{KeyKind::switchover, {}}, aborted, 0}},
           {}},
       why, TxnFor::switchover);
  return false;
}

// Whatever leads to a start as a primary: a candidate that still could take the lock would lack all that is written then (H2, S1).
bool Core::Impl::no_offer_stands() {
  if ((tenure.handover_tried || draining.offered_at != BootTime{}) && !dcs_ready()) return false;
  const bool offered = c().switchover && c().switchover->value.state == State::stopped && c().switchover->value.from == self.name &&
                       c().switchover->value.term == newest_term;
  return (!offered && !tenure.offer_uncertain) || abort_switchover("the primary is restarting");
}

// On the same timeline, so only when our WAL is whole: not behind any voter, and never after a PANIC on the WAL (H4).
void Core::Impl::restart_in_place(const std::string& why) {
  if (rules.h4_not_behind_voters) {
    bool behind = false;
    for (const auto& [name, peer] : v->peers) {
      bool counts = !sync_active() || c().sync->value.standbys.contains(name);
      if (counts && peer.position && position_on(peer.timeline, *peer.position) > position_on(pg().wal_end->timeline, pg().wal_end->lsn)) behind = true;
    }
    if (behind || wal_may_be_incomplete()) {
      d.state = behind ? "a voter has more WAL than this member: releasing the leader lock" : "PostgreSQL exited with a WAL-related PANIC: releasing the leader lock";
      return release_lock(d.state);
    }
  }
  auto mine = c().suspects.find(self.name);
  if (mine != c().suspects.end()) {
    if (dcs_ready()) emit(Txn{{}, {}, {Key{KeyKind::suspect, self.name}}}, "restarting in place", TxnFor::suspicion);
    return;
  }
  // An agent before this one was about to promote it: as it is, it would go on writing on the timeline before (R1).
  if (rules.r1_unique_timelines && begins_a_timeline() && pg().wal_end && pg().wal_end->timeline != c().term->value.timeline) {
    tenure.led = tenure.crashed = false;
    return become_primary();
  }
  start_as_primary(why);
}

}  // namespace pgdba::ha
