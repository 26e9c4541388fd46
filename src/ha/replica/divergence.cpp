#include "ha/replica/divergence.h"

#include <fmt/format.h>

#include <utility>

#include "ha/etcd/disk_record.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/replica/data_replacement.h"
#include "ha/replica/kept_data.h"
#include "ha/replica/leader_history.h"
#include "ha/standby_cluster/remote_primary.h"
#include "ha/standby_cluster/remote_wal.h"
#include "ha/step/postgres.h"
#include "ha/step/timelines.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::PgConfig;
using model::Role;

// The leader's record of the timeline that it is about to begin can show that the local WAL is an ancestor. This member
// then streams during the promotion, and is ready when the leader is. Otherwise the leader's history decides.
bool Divergence::ends_before_fork(const Step& step) const {
  const model::Member* leader = step.member(step.leader_name());
  if (!step.running() || etcd_.reset_at() || !step.keys().term || step.current_term() != step.newest_term() ||
      leader == nullptr || step.termless())
    return false;
  const model::TimelineRecord* record = timeline_record(step, step.keys().term->value.timeline);
  if (record == nullptr || record->term != step.current_term() || record->node != step.leader_name()) return false;
  // The mark of another timeline with this number must be replaced before any WAL arrives (C2).
  const uint32_t timeline = step.keys().term->value.timeline;
  if (step.pg().timeline_nonces.contains(timeline) && !has_nonce(step, timeline, record->nonce)) return false;
  if (leader->role == Role::primary && leader->term >= step.current_term() && !step.streams_from(step.leader_name()))
    return false;
  return record->parent != 0 && step.answers().wal_exhausted && step.answers().timeline == record->parent &&
         term_of(step, record->parent) && step.answers().flush_lsn <= record->begins;
}

Divergence::Finding Divergence::ancestor_of(const Step& step, uint32_t timeline) {
  if (const model::TimelineRecord* record = timeline_record(step, timeline)) ancestor_of_ = record->nonce;
  return {};
}

constexpr const char* kReadingWal = "waiting until PostgreSQL has read all of its own WAL";

Divergence::Finding Divergence::find(Step& step) {
  if (ends_before_fork(step)) return ancestor_of(step, step.keys().term->value.timeline);
  const UpstreamHistory* leader = history_.current(step);
  if (leader == nullptr)
    return {Remedy::unknown,
            fmt::format("waiting for {} to become the primary of term {}", step.leader_name(), step.current_term())};
  if (replacement_.copied_from_leader(step)) return {};
  if (step.led_by_standby()) return find_in_standby_cluster(step, *leader);
  if (!step.stopped() && (!step.running() || (!step.answers().wal_exhausted && step.rules.w4_position_after_freeze)))
    return {Remedy::unknown, kReadingWal};
  const uint32_t timeline = step.stopped() ? step.pg().wal_end->timeline : step.answers().timeline;
  if (split_from_cluster(step)) return {Remedy::clone, "the operator has chosen the data of another member"};
  // Data without a nonce may have been promoted outside the cluster, as a separated copy is.
  const bool unidentified = step.rules.r1_unique_timelines && !step.pg().timeline_nonces.contains(timeline);
  if ((step.termless() || unidentified) && timeline_collides(step, timeline, *leader)) {
    return {Remedy::clone,
            fmt::format("local timeline {} differs from the leader's timeline with that number", timeline)};
  }
  if (step.rules.r1_unique_timelines && step.keys().timelines.contains(timeline) && !term_of(step, timeline) &&
      !step.termless()) {
    if (etcd_.mark_streamed_timeline(step))
      return {Remedy::unknown, fmt::format("recording streamed timeline {}", timeline)};
    return {Remedy::clone, fmt::format("local timeline {} does not match the record in etcd", timeline)};
  }
  if (!step.rules.r3_rewind_past_fork) return {};
  return compare_positions(step, *leader, timeline, step.stopped() ? step.pg().wal_end->lsn : step.answers().flush_lsn);
}

Divergence::Finding Divergence::compare_positions(const Step& step, const UpstreamHistory& leader, uint32_t timeline,
                                                  Lsn end) {
  const bool can_keep = step.rules.r8_keep_newer_data && !step.termless() && timeline_record(step, timeline) != nullptr;
  if (timeline == leader.timeline) {
    if ((!step.stopped() && !step.answers().streaming_from.empty()) || end <= leader.flush_lsn ||
        leader.flush_lsn == Lsn{})
      return {};
    // Only a response that was requested after this end was seen can show that it is ahead.
    if (std::exchange(ahead_at_, end) != end) ahead_since_ = step.now;
    if (leader.asked_at <= ahead_since_) return {Remedy::unknown, "requesting the leader's WAL position again"};
    return {can_keep ? Remedy::keep : Remedy::clone,
            fmt::format("local WAL ends at {}, past the leader's {} on the same timeline", format_lsn(end),
                        format_lsn(leader.flush_lsn)),
            timeline};
  }
  const auto fork = leader.ends.find(timeline);
  const Remedy remedy =
      can_keep && acknowledged_wal_was_dropped(step, disk_.record(), leader, timeline) ? Remedy::keep : Remedy::rewind;
  if (fork == leader.ends.end() || timeline > leader.timeline)
    return {remedy, fmt::format("local timeline {} is not in the leader's history", timeline), timeline};
  if (end <= fork->second) return ancestor_of(step, leader.timeline);
  const model::TimelineRecord* record = timeline_record(step, leader.timeline);
  const bool from_archive = record != nullptr && record->nonce == ancestor_of_;
  return {can_keep && !from_archive && fork_is_unproven(step, disk_.record(), leader, timeline) ? Remedy::keep : remedy,
          fmt::format("local WAL ends at {} on timeline {}, past the fork at {}", format_lsn(end), timeline,
                      format_lsn(fork->second)),
          timeline};
}

// A member can be ahead of a standby leader without having diverged. Only the remote primary justifies discarding WAL
// (C3).
Divergence::Finding Divergence::find_in_standby_cluster(Step& step, UpstreamHistory leader) {
  if (!end_of_local_wal(step)) return {Remedy::unknown, kReadingWal};
  remote_.note_end_of_wal(step);
  leader.marks.clear();
  for (const auto& [timeline, record] : step.keys().timelines) leader.marks[timeline] = record.value.nonce;
  if (step.now >= leader.asked_at + waits::kRemoteCheck) history_.request(step);  // it can change within a term
  const WalRelation to_leader = relation_to(step, leader);
  if (to_leader == WalRelation::ancestor || to_leader == WalRelation::ahead) return {};

  const std::string why =
      fmt::format("local timeline {} has diverged from the standby leader", remote_.local_end().timeline);
  if (to_leader == WalRelation::collision && !configure(step, standby_config(step, PgConfig::Upstream::none), why))
    return {Remedy::unknown, why};
  remote_.query(step);
  const UpstreamHistory* source = remote_.source(step);
  if (source == nullptr || source->in_recovery || source->asked_at <= remote_.local_end_since()) {
    return {Remedy::unknown, why + fmt::format(": {}; to clone the leader instead, run: pgdba cluster reinit {}",
                                               remote_.why_no_source(step), step.self.name)};
  }
  const WalRelation to_remote = relation_to(step, *source);
  const bool leader_follows =
      step.member(step.leader_name())->replication_state == "streaming" && leader.timeline == source->timeline;
  if (leader_follows && !may_be_deposed(step, *source)) {
    if (to_remote == WalRelation::diverged) return {Remedy::rewind, why};
    if (to_remote == WalRelation::collision) return {Remedy::clone, why};
  }
  return {Remedy::unknown,
          why + ": waiting until it follows the newest remote primary; to clone it now, run: pgdba cluster reinit " +
              step.self.name};
}

bool Divergence::mark_leader_timelines(Step& step) const {
  const UpstreamHistory* leader = upstream(step);
  if (leader == nullptr) return false;
  // A replica or a standby leader can have another timeline than the one that etcd records under that number (C2).
  const bool may_collide =
      step.led_by_standby() || (replacement_.copied_from_leader(step) && replacement_.cloned_from_replica());
  for (const auto& [timeline, record] : step.keys().timelines) {
    if (timeline != leader->timeline && !leader->ends.contains(timeline)) continue;
    const bool reported = step.led_by_standby() && leader->marks.contains(timeline);
    const std::string& mark = reported ? leader->marks.at(timeline) : record.value.nonce;
    if (const auto local = step.pg().timeline_nonces.find(timeline); local != step.pg().timeline_nonces.end()) {
      const bool identifies_wal = timeline > 1 && step.pg().timeline_starts.contains(timeline) &&
                                  !is_derived_mark(local->second) && !is_derived_mark(mark);
      if (local->second == mark || (may_collide && identifies_wal)) continue;
    }
    step.emit(RecordTimeline{timeline, mark},
              fmt::format("following {} of term {}", step.leader_name(), step.current_term()));
    return true;
  }
  return false;
}

}  // namespace pgdba::ha
