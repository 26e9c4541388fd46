#include "ha/primary/crash_handler.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <string>
#include <vector>

#include "ha/election/preference.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/hooks/watchdog.h"
#include "ha/lock/leader_lock.h"
#include "ha/lock/replica_lease.h"
#include "ha/member/local_server.h"
#include "ha/primary/promotion.h"
#include "ha/primary/tenure.h"
#include "ha/step/timelines.h"
#include "ha/switchover/lock_offer.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;

void CrashHandler::handle(Step& step, bool report_pending) {
  if (!tenure_.crashed()) {
    tenure_.set_crashed(true);
    offer_.note_crash();
    crashed_at_ = step.now;
    election_requested_at_ = {};
  }
  step.observe(20ms);
  if (step.running()) tenure_.set_crashed(false);  // it has restarted in place
  if (!step.stopped()) return;
  if (step.processes_remain()) return step.say("waiting for all processes of the previous postmaster to exit");
  // Poolers need the crash report before they see a new leader.
  if (!step.dcs_ready() || (step.pg().crashed_pid != 0 && report_pending) || !await_end_of_wal(step) || step.paused())
    return;
  const bool offered = own_switchover(step, model::Switchover::State::stopped) != nullptr;
  if (offered && step.now < etcd_.switchover_seen_at() + waits::kHandOver)
    return step.say("waiting for {} to take over", step.keys().switchover->value.to);
  if (step.pg().wal_end && !offer_.made_after_crash() && !offered && !step.wal_may_be_incomplete() && hand_over(step))
    return;
  if (!offer_.cancel(step, "the candidate did not take over")) return;
  if (step.has_voters() && election_requested_at_ == BootTime{}) return request_election(step);
  if (!step.pg().wal_end) return step.say("could not read local WAL: waiting for the voters");
  if (step.has_voters() && step.waits_until(election_requested_at_ + waits::kElection))
    return step.say("waiting for the voters");
  restart_in_place(step);
}

// Returns true once the end is known. An unreadable disk delays an election only for a limited time.
bool CrashHandler::await_end_of_wal(Step& step) const {
  if (step.pg().wal_end) return step.local_ready();
  const bool unreadable = step.has_voters() && step.now >= crashed_at_ + waits::kWalRead;
  if (!step.local_ready()) return unreadable;
  server_.measure_wal(step, "determining the end of local WAL");
  if (unreadable) return true;
  step.waits_until(crashed_at_ + waits::kWalRead);
  for (const auto& [name, member] : step.keys().members) {
    if (step.may_take_over(name, member.value)) step.probe(name, 150ms);
  }
  return false;
}

// Waits briefly for a preferred member. Returns true if it has made an offer or waits for responses.
bool CrashHandler::hand_over(Step& step) {
  const model::Position& end = *step.pg().wal_end;
  std::vector<std::string> candidates;
  Preference awaited;  // the greatest of the members that may still become candidates
  for (const auto& [name, member] : step.keys().members) {
    if (!step.may_take_over(name, member.value) || step.runs_patroni(name)) continue;
    step.probe(name, 50ms);
    const Peer* peer = step.peer(name);
    if (peer == nullptr || peer->asked_at < crashed_at_) {
      awaited = std::max(awaited, preference_of(step, name));
      continue;
    }
    if (!peer->api_answered || !peer->running || peer->is_primary || !peer->position || !peer->may_lead) continue;
    if ((*peer->position >= end.lsn && peer->timeline == end.timeline) || !step.rules.h1_handover_covers_end) {
      candidates.push_back(name);
    } else if (peer->streams) {
      awaited = std::max(awaited, preference_of(step, name));  // it may still be writing what it has received
    }
  }
  const auto preference = [&](const std::string& name) {
    Preference out = preference_of(step, name);
    if (step.peer(name)->disk_full) out.priority = 0;
    return out;
  };
  std::ranges::stable_sort(candidates, std::greater<>(), preference);
  if (awaited > (candidates.empty() ? Preference() : preference(candidates.front())) &&
      step.now < crashed_at_ + waits::kStandbysTellPosition) {
    step.wake(step.now + 50ms);
    return true;
  }
  if (candidates.empty()) return false;
  const std::string for_history =
      step.pg().exit_unexpected
          ? fmt::format("failover: PostgreSQL of {} ended unexpectedly", step.self.name)
          : fmt::format("failover: {} stopped its PostgreSQL, because {}", step.self.name,
                        watchdog_failed(step) ? "its watchdog failed" : "etcd or the server did not answer");
  offer_.note_offer_after_crash();
  offer_.make_unplanned(
      step, candidates.front(), end.lsn, for_history,
      fmt::format("PostgreSQL exited at {}; {} has all of its WAL", format_lsn(end.lsn), candidates.front()));
  return true;
}

// The leader's own suspicion is sufficient for the voters.
void CrashHandler::request_election(Step& step) {
  election_requested_at_ = step.now;
  replica_lease_.release_grants(step);
  const model::Suspicion suspicion{step.newest_term(), step.self.name,
                                   "its own agent: postgres died, every process is gone"};
  step.emit(Txn{{lock_.still_held()}, {Write{Key{KeyKind::suspect, step.self.name}, suspicion, lock_.id()}}, {}},
            "allowing the voters to elect a new leader");
}

void CrashHandler::restart_in_place(Step& step) {
  const model::Position& end = *step.pg().wal_end;
  const bool behind =
      step.rules.h4_not_behind_voters && std::ranges::any_of(step.view.peers, [&](const auto& each) {
        const Peer& peer = each.second;
        return (!step.sync_active() || step.in_sync_set(each.first)) && peer.position &&
               position_on(step, peer.timeline, *peer.position) > position_on(step, end.timeline, end.lsn);
      });
  if (behind || step.wal_may_be_incomplete()) {
    step.say(behind ? "a voter has more WAL than this member: releasing the leader lock"
                    : "PostgreSQL exited with a WAL-related PANIC: releasing the leader lock");
    return lock_.release(step, step.state());
  }
  if (step.keys().suspects.contains(step.self.name)) {
    if (step.dcs_ready()) step.emit(Txn{{}, {}, {Key{KeyKind::suspect, step.self.name}}}, "restarting in place");
    return;
  }
  // The previous agent was about to promote it. A plain start would write on the previous timeline (R1).
  if (step.rules.r1_unique_timelines && term_begins_timeline(step) &&
      end.timeline != step.keys().term->value.timeline) {
    tenure_.note_not_promoted();
    tenure_.set_crashed(false);
    return promotion_.become_primary(step);
  }
  promotion_.start_as_primary(step, "no other member took over");
}

}  // namespace pgdba::ha
