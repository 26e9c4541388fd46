#include "ha/election/quorum_election.h"

#include <fmt/format.h>

#include <algorithm>
#include <compare>
#include <tuple>

#include "ha/election/acquisition.h"
#include "ha/election/cold_start.h"
#include "ha/election/failover_request.h"
#include "ha/election/former_leader.h"
#include "ha/election/leader_watch.h"
#include "ha/election/preference.h"
#include "ha/election/voter.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/member/local_server.h"
#include "ha/step/keys.h"
#include "ha/step/postgres.h"
#include "ha/step/recorded_positions.h"
#include "ha/step/timelines.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;
using model::PgConfig;
using model::Promise;

// A former primary that is behind a position which a standby had received from it has lost WAL (H4). A power loss can
// erase every local trace of that. Its promise then proves nothing to a candidate that lacks this WAL too.
static bool hides_lost_wal(const Step& step, const std::string& voter, const model::Position& promised,
                           const model::Position& candidate) {
  const model::TimelineRecord* led = timeline_record(step, promised.timeline);
  if (led == nullptr || led->node != voter) return false;
  return std::ranges::any_of(step.keys().timelines, [&](const auto& later) {
    const model::TimelineRecord& record = later.second.value;
    return record.parent == promised.timeline &&
           std::max(promised, candidate) < model::Position{promised.term, record.parent, record.begins};
  });
}

void QuorumElection::take_over(Step& step, const model::Keyed<Promise>& mine) {
  const auto& leader = step.keys().leader;
  if (voter_.reason_for_election(step).empty() && leader && leader->value != mine.value.leader) return;
  if (!step.is_voter() || (leader && (step.sync().leader != leader->value || etcd_.switchover_open(step)))) return;
  Promises counted;
  for (const auto& [name, promise] : step.keys().promises) {
    if (step.rules.h4_not_behind_voters && hides_lost_wal(step, name, promise.value.position, mine.value.position))
      continue;
    // A promise of another term is about to be withdrawn. In a restored etcd, its voter may be streaming again (W13).
    if (promise.value.state == Promise::State::active && promise.value.term == step.current_term() &&
        step.in_sync_set(name))
      counted[name] = &promise;
  }
  int needed = step.sync().quorum + 1;
  if (!step.rules.w5_quorum_from_key)
    needed = static_cast<int>(step.sync().standbys.size()) - std::max(1, step.config().synchronous_node_count) + 1;
  const std::string reported = fmt::format("{} of {} required replicas reported their LSN", counted.size(), needed);
  if (std::ssize(counted) < needed) return step.say_more("; " + reported);
  if (counted.contains(requested_candidate(step)) && request_.defers_to_candidate(step))
    return voter_.start_frozen(step);
  if (!has_turn(step, mine, counted) || defers_to_last_leader(step, etcd_)) return;
  // The promise of an older copy says nothing about the writes that its member has acknowledged since (H6).
  for (const auto& [name, promise] : counted) {
    if (is_behind_record(step, mine.value.position, name)) return step.say(kOlderData);
  }

  Txn txn = leader_and_sync_unchanged(step);
  for (const auto& [name, promise] : counted) {
    if (!step.rules.w1_compare_promises) break;
    txn.compares.push_back(at_revision(KeyKind::promise, promise->mod, name));
    Promise consumed = promise->value;
    consumed.state = Promise::State::consumed;
    txn.puts.emplace_back(Key{KeyKind::promise, name}, consumed, 0);
  }
  consume_failover_request(step, txn);
  acquisition_.note_predecessor_fate(why_leader_is_gone(step));
  Claim claim{"failover", fmt::format("{}; none is ahead of {}", reported, format_lsn(mine.value.position.lsn)),
              acquisition_.next_timeline(step), sync_after(step, step.sync().leader)};
  claim.covers_writes = mine.value.position;
  acquisition_.acquire(step, std::move(txn), claim);
}

// A voter that is ahead takes over itself. If it cannot lead, or this member was requested, its WAL is fetched first.
// Voters with equal positions try in the order of their preferences, replay backlogs and names.
bool QuorumElection::has_turn(Step& step, const model::Keyed<Promise>& mine, const Promises& counted) {
  int rank = 0;
  std::string ahead;
  for (const auto& [name, promise] : counted) {
    if (name == step.self.name) continue;
    const Promise& theirs = promise->value;
    if (theirs.position > mine.value.position) {
      if (theirs.may_lead && requested_candidate(step) != step.self.name) {
        step.say_more(fmt::format("; {} is ahead", name));
        return false;
      }
      ahead = name;
    } else if (theirs.may_lead && theirs.position == mine.value.position) {
      const auto order = preference_of(step, name) <=> preference_of(step, step.self.name);
      if (std::is_gt(order) ||
          (std::is_eq(order) && std::tie(theirs.backlog, name) < std::tie(mine.value.backlog, step.self.name)))
        ++rank;
    }
  }
  if (!ahead.empty() && step.rules.w8_not_behind_nofailover) {
    fetch_missing_wal(step, ahead, mine);
    return false;
  }
  return !leader_watch_.bound_by_grant(step) &&
         !step.waits_until(voter_.candidate_since(step) + rank * step.budgets.rank_step);
}

// Streaming from a frozen standby releases no commit, because only a primary counts acknowledgements.
void QuorumElection::fetch_missing_wal(Step& step, const std::string& ahead, const model::Keyed<Promise>& mine) {
  const model::Member* source = step.member(ahead);
  if (source == nullptr) return;
  step.say_more(fmt::format("; fetching the remaining WAL from {}, which is ahead", ahead));
  if (step.stopped()) return voter_.start_frozen(step);
  if (server_.restart_outgrown(step)) return;
  const bool reached = step.running() && step.answers().flush_lsn >= step.keys().promises.at(ahead).value.position.lsn;
  PgConfig want = standby_config(step, reached ? PgConfig::Upstream::frozen : PgConfig::Upstream::member);
  if (reached) {
    want.freeze_nonce = voter_.nonce() + "-w8";
  } else {
    want.upstream_member = ahead;
    want.upstream_conn_url = source->conn_url;
  }
  if (!configure(step, want, "fetching WAL from a replica that is ahead") || !reached) return;
  const auto position = own_position(step);
  if (step.answers().frozen_nonce != want.freeze_nonce || !position || !step.dcs_ready()) return;
  Promise renewed = mine.value;
  renewed.position = *position;
  step.emit(
      Txn{{at_revision(KeyKind::promise, mine.mod, step.self.name), unchanged(KeyKind::leader, step.keys().leader)},
          {Write{Key{KeyKind::promise, step.self.name}, renewed, 0}},
          {}},
      fmt::format("caught up with {}", ahead));
}

}  // namespace pgdba::ha
