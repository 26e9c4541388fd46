#include "ha/replica/follower.h"

#include <fmt/format.h>

#include <algorithm>

#include "ha/etcd/etcd_tracker.h"
#include "ha/member/local_server.h"
#include "ha/replica/data_replacement.h"
#include "ha/replica/divergence.h"
#include "ha/replica/leader_history.h"
#include "ha/replica/missing_wal.h"
#include "ha/replica/rejoin.h"
#include "ha/replica/unused_timelines.h"
#include "ha/replica/wal_source.h"
#include "ha/slots/slot_keeper.h"
#include "ha/standby_cluster/remote_primary.h"
#include "ha/step/postgres.h"
#include "ha/step/timelines.h"
#include "ha/waits.h"
#include "model/tags.h"

namespace pgdba::ha {

using model::PgConfig;
using model::PgProcess;
using model::PgState;
using model::Role;

void Follower::replicate(Step& step) {
  if (step.member(step.leader_name()) == nullptr) {
    step.say("waiting for the member key of {}", step.leader_name());
    if (step.stopped()) server_.start_standby(step, "the leader's address is not known yet");
    return;
  }
  if (step.stopped() && server_.start_failed()) source_.avoid_relay(step);  // a start can require its history (R7)
  source_.choose(step);
  remote_.warn_of_blocked_clients(step);
  stop_stranded_copy(step);
  if (!step.local_ready() || step.pg().process == PgProcess::starting || step.pg().process == PgProcess::stopping)
    return step.observe(50ms);
  if (step.stopped() && step.processes_remain()) return;
  const PgConfig want = streaming_config(step);
  if (stop_before_gap(step)) return;
  if (conflict_delays_writes(step)) return void(step.emit(EndRecoveryConflict{}, "writes wait for this member"));
  if (follows_archive(step) && !step.rules.g9_archive_checked) return follow_archive(step);
  if (follows_archive(step) || on_replaced_timeline(step) || !keep_streaming(step, want)) join_leader(step, want);
}

// A rewound server does not finish starting without WAL from its source. After a change of leader it is stopped, so
// that it can be compared with the new leader's history. A change of relay is no reason: it would interrupt a long
// recovery.
void Follower::stop_stranded_copy(Step& step) const {
  if (step.pg().process != PgProcess::starting || !step.pg().fresh_copy || !step.local_ready()) return;
  const Role role = step.member(step.leader_name())->role;
  if (role != Role::primary && role != Role::standby_leader) return;
  const BootTime term_since = etcd_.term_seen_at(step);
  const bool direct = model::replicates_from(step.self.tags).empty() && !follows_archive(step);
  const bool outdated =
      server_.started_since() < term_since || (direct && step.pg().on_disk.upstream_member != step.leader_name());
  if (outdated && step.now >= std::max(server_.started_since(), term_since) + waits::kNextWal)
    stop_fast(step, "the leader changed before this copy became consistent");
}

static bool leader_admits_clients(const Step& step) {
  const model::Member& leader = *step.member(step.leader_name());
  return leader.ready_term >= step.current_term() || !leader.runs_pgdba();
}

// A standby connects to a new primary only after it has replayed its WAL.
bool Follower::conflict_delays_writes(Step& step) const {
  if (!step.running() || !step.answers().replay_in_conflict || !step.pg().on_disk.awaits_timeline) return false;
  if (!step.sync_wanted() || step.led_by_standby() || leader_admits_clients(step)) return false;
  return model::may_be_synchronous(step.self.tags) && step.pg().on_disk.upstream_member == step.leader_name() &&
         !step.waits_until(etcd_.term_seen_at(step) + waits::kOtherStandbysConfirm);
}

PgConfig Follower::streaming_config(const Step& step) const {
  PgConfig want = standby_config(step, PgConfig::Upstream::member);
  want.upstream_member = source_.relay().empty() ? step.leader_name() : source_.relay();
  want.upstream_conn_url = step.keys().members.at(want.upstream_member).value.conn_url;
  const bool survives_elections = (!step.sync_wanted() && !step.of_remote_primary()) || leader_admits_clients(step);
  if (step.streams_from(want.upstream_member) && survives_elections &&
      step.answers().streaming_timeline >= step.leader_timeline())
    remote_.admit_clients(step, want);
  want.awaits_timeline = !survives_elections && (step.pg().on_disk.awaits_timeline ||
                                                 (step.running() && step.answers().timeline < step.leader_timeline()));
  return want;
}

// The routine of a replica that streams from the right member. Returns false if it does not.
bool Follower::keep_streaming(Step& step, const PgConfig& want) {
  const PgConfig& is = step.pg().on_disk;
  const bool same_upstream = is.upstream == PgConfig::Upstream::member && is.upstream_member == want.upstream_member &&
                             is.upstream_conn_url == want.upstream_conn_url;
  if (!same_upstream || !step.streams_from(want.upstream_member)) return false;
  const uint32_t timeline = step.leader_timeline();
  if (const model::TimelineRecord* record = timeline_record(step, timeline);
      record != nullptr && !has_nonce(step, timeline, record->nonce)) {
    // A leader that has returned may have begun a timeline, which the WAL receiver follows by itself.
    if (step.pg().timeline_nonces.contains(timeline) || step.answers().streaming_timeline != timeline) return false;
    step.emit(RecordTimeline{timeline, record->nonce},
              fmt::format("{} returned in term {}", want.upstream_member, step.current_term()));
    return true;
  }
  replacement_.distrust_copy();
  replacement_.note_replicating();
  missing_wal_.clear();
  unused_timelines_.note_streaming();
  if (!configure(step, want, "streaming on the leader's timeline")) return true;
  if (!etcd_.switchover_open(step) && !want.awaits_timeline) slots_.maintain(step, false);
  if (!step.pg().novote) return true;
  const bool listed = step.in_sync_set(step.self.name);
  const bool may_stay_unlisted =
      !source_.relay().empty() || step.config().synchronous_mode == model::SyncMode::priority;
  if (!step.sync_wanted() || (step.self.tags.nosync && !listed)) {
    step.emit(ClearNovote{}, "this member is not a voter");
  } else if (history_.caught_up(step) && (listed || may_stay_unlisted)) {
    step.emit(ClearNovote{}, "confirmed by the leader");
  }
  return true;
}

// libpq tries no further host after a rejected login, but it does after a refused connection. So a former primary
// starts only once the new leader admits clients, unless the leader needs it for that.
bool Follower::waits_for_leader(Step& step) const {
  const std::string leader = step.leader_name();
  const long others = std::ranges::count_if(step.keys().members, [&](const auto& m) {
    return m.first != step.self.name && m.first != leader && m.second.value.state == PgState::running;
  });
  if (!step.sync_wanted() || leader_admits_clients(step) || others < step.sync_node_count()) return false;
  if (!step.stopped() || !standby_config(step, PgConfig::Upstream::member).gate_closed ||
      !step.waits_until(etcd_.term_seen_at(step) + waits::kLeaderOpens))
    return false;
  step.say("waiting for {} to accept connections, so that clients trying this member first move on to it", leader);
  return true;
}

// R7. The next start hides the incomplete record (pg/wal/incomplete_record.h).
bool Follower::stop_before_gap(Step& step) {
  if (!step.rules.r7_no_gap || !step.running() || !step.answers().incomplete_record || follows_archive(step))
    return false;
  const Lsn replayed = step.answers().replay_lsn;
  // The record exists before the promotion, and thus before this member can stream the new timeline.
  const model::TimelineRecord* record = timeline_record(step, step.leader_timeline());
  const UpstreamHistory* leader = history_.current(step);
  const bool in_history =
      leader != nullptr && std::ranges::any_of(leader->ends, [&](const auto& end) { return end.second == replayed; });
  if (!in_history && (record == nullptr || record->begins != replayed)) return false;
  step.say("local WAL ends within a record that the new timeline has replaced");
  if (leader == nullptr && step.pg().on_disk.upstream != PgConfig::Upstream::member) {
    history_.request(step);  // a restart before the promotion would repair nothing
    return true;
  }
  if (step.waits_until(next_gap_stop_)) return true;
  next_gap_stop_ = step.now + waits::kNextWal;
  stop_fast(step, step.state());
  return true;
}

void Follower::join_leader(Step& step, const PgConfig& want) {
  if (!follows_archive(step) || !step.running()) step.observe(50ms);
  if (step.running() && replacement_.cloned_from_replica()) replacement_.distrust_copy();
  if (missing_wal_.gone_in_this_term(step) && !follows_archive(step)) return handle_missing_wal(step);
  if (step.self.has_replica_methods && step.running() && step.answers().starved)
    replacement_.distrust_copy();  // it may be a backup
  if (waits_for_leader(step)) return;
  if (step.stopped() && !step.pg().wal_end && !replacement_.copied_from_leader(step))
    return server_.measure_wal(step, "checking whether local WAL has diverged from the leader");
  const Divergence::Finding found = divergence_.find(step);
  if (found.remedy == Divergence::Remedy::unknown) return await_history(step, found.why);
  if (found.remedy == Divergence::Remedy::keep) return rejoin_.keep(step, found.why, found.timeline);
  if (found.remedy != Divergence::Remedy::none)
    return void(rejoin_.rewind_or_clone(step, found.why, found.remedy == Divergence::Remedy::rewind));
  if (const auto* leader = history_.current(step);
      leader != nullptr && unused_timelines_.discard_abandoned(step, *leader))
    return;
  if (divergence_.mark_leader_timelines(step)) return;
  if (follows_archive(step)) return follow_archive(step);
  if (!configure(step, want, fmt::format("following {} of term {}", want.upstream_member, step.current_term()))) return;
  if (step.running() && source_.relay().empty() && missing_wal_.detect(step)) return handle_missing_wal(step);
  if (step.stopped() && server_.may_start(step))
    step.emit(StartPg{false}, fmt::format("following {}", want.upstream_member));
}

// A leader that is not promoted after a while may be waiting for its voters' positions (H4), which a stopped server
// cannot report.
void Follower::await_history(Step& step, const std::string& why) {
  step.say(why);
  history_.request(step);
  const model::Member& leader = *step.member(step.leader_name());
  if (!step.stopped() || (leader.role == Role::primary && (leader.term >= step.current_term() || step.termless())))
    return;
  if (!step.waits_until(etcd_.term_seen_at(step) + waits::kLeaderPromotes)) server_.start_standby(step, why);
}

void Follower::handle_missing_wal(Step& step) {
  if (step.config().postgresql.clone_on_missing_wal) return rejoin_.replace(step, missing_wal_.gone(), true);
  step.say(missing_wal_.gone());
  step.observe(1s);
  // Further attempts to stream would only fill the logs. An archive may still receive the WAL.
  if (step.running() && !step.answers().has_archive)
    configure(step, standby_config(step, PgConfig::Upstream::none), "the required WAL is no longer available");
  if (step.stopped()) server_.start_standby(step, step.state());
}

// The caller has just found local WAL in the leader's history. The archive can deliver an abandoned timeline at any
// time.
void Follower::follow_archive(Step& step) {
  PgConfig want = standby_config(step, PgConfig::Upstream::archive);
  // A member can be ahead of a standby leader without having diverged.
  const bool contained = step.running() && step.answers().wal_exhausted &&
                         (!step.led_by_standby() ||
                          step.answers().flush_lsn <= step.member(step.leader_name())->xlog_location.value_or(Lsn{}));
  if (leader_admits_clients(step) && contained) remote_.admit_clients(step, want);
  if (!server_.run_standby(step, want, "replaying WAL from the archive (nostream)")) return;
  missing_wal_.clear();
  replacement_.note_replicating();
  if (!etcd_.switchover_open(step)) slots_.maintain(step, false);
  if (step.pg().novote && (!step.sync_wanted() || history_.caught_up(step)))
    step.emit(ClearNovote{}, "this member is not a voter");
}

}  // namespace pgdba::ha
