#include "ha/replica/kept_data.h"

#include <algorithm>
#include <string_view>

#include "ha/step/timelines.h"

namespace pgdba::ha {

constexpr std::string_view kKeptBy = "/kept-by-";

std::string kept_nonce(const Step& step, const std::string& nonce) {
  return fmt::format("{}{}{}", nonce, kKeptBy, step.self.name);
}

static bool is_kept(const Step& step, uint32_t timeline) {
  return !term_of(step, timeline) && local_mark(step, timeline).ends_with(kept_nonce(step, ""));
}

static bool returns_conflict(const model::TimelineRecord& local, const model::TimelineRecord& cluster) {
  return local.nonce == cluster.nonce && std::ranges::any_of(local.returns, [&](const auto& each) {
           const auto other = cluster.returns.find(each.first);
           return other != cluster.returns.end() && other->second != each.second;
         });
}

uint32_t kept_timeline(const Step& step, const std::optional<model::ClusterRecord>& stored) {
  if (!step.rules.r8_keep_newer_data || !stored) return 0;
  for (const auto& [timeline, begins] : step.pg().timeline_starts) {
    const model::TimelineRecord* cluster = timeline_record(step, timeline);
    if (cluster == nullptr) continue;
    if (is_kept(step, timeline)) return timeline;
    // The disk record outlives the data that a clone has replaced.
    const auto local = stored->timelines.find(timeline);
    if (!step.pg().fresh_copy && local != stored->timelines.end() && has_nonce(step, timeline, cluster->nonce) &&
        returns_conflict(local->second, *cluster))
      return timeline;
  }
  return 0;
}

// An election under an etcd that lacks a later return of the leader was held among older copies.
static bool etcd_lacks_return(const Step& step, const model::ClusterRecord& stored, uint32_t timeline, Lsn fork) {
  const auto local = stored.timelines.find(timeline);
  if (local == stored.timelines.end() || local->second.returns.empty()) return false;
  const Lsn last = local->second.returns.rbegin()->first;
  return last >= fork && !timeline_record(step, timeline)->returns.contains(last);
}

static bool is_in_history(const UpstreamHistory& leader, uint32_t timeline) {
  return timeline == leader.timeline || leader.ends.contains(timeline);
}

// A forced recovery chooses the leader's whole history, including its earlier forks.
static bool operator_chose_history_after(const Step& step, const UpstreamHistory& leader, model::Term term) {
  return std::ranges::any_of(step.keys().timelines, [&](const auto& each) {
    return is_in_history(leader, each.first) && each.second.value.forced && each.second.value.term > term;
  });
}

bool fork_is_unproven(const Step& step, const std::optional<model::ClusterRecord>& stored,
                      const UpstreamHistory& leader, uint32_t timeline) {
  return std::ranges::any_of(step.keys().timelines, [&](const auto& each) {
    const model::TimelineRecord& next = each.second.value;
    if (next.parent != timeline || !is_in_history(leader, each.first)) return false;
    if (next.forced || operator_chose_history_after(step, leader, next.term)) return false;
    return next.replaces_older_copy || (stored && etcd_lacks_return(step, *stored, timeline, next.begins));
  });
}

bool acknowledged_wal_was_dropped(const Step& step, const std::optional<model::ClusterRecord>& stored,
                                  const UpstreamHistory& leader, uint32_t timeline) {
  if (!step.rules.r9_keep_acknowledged || !stored || step.pg().fresh_copy) return false;
  const model::Position& acknowledged = stored->acknowledged;
  const auto local = stored->timelines.find(timeline);
  if (acknowledged.timeline != timeline || local == stored->timelines.end() ||
      !has_nonce(step, timeline, local->second.nonce))
    return false;
  if (leader.ends.contains(timeline) && leader.ends.at(timeline) >= acknowledged.lsn) return false;
  if (operator_chose_history_after(step, leader, acknowledged.term)) return false;
  // The timeline need not be in the leader's history, because its promotion may have failed and been repeated.
  return std::ranges::any_of(step.keys().timelines, [&](const auto& each) {
    const model::TimelineRecord& next = each.second.value;
    return next.lossless && next.term > acknowledged.term && position_on(step, next.parent, next.begins) < acknowledged;
  });
}

void keep_timeline(Step& step, uint32_t timeline, const std::string& why) {
  if (!is_kept(step, timeline) && step.local_ready())
    step.emit(RecordTimeline{timeline, kept_nonce(step, local_mark(step, timeline))}, why);
}

bool split_from_cluster(const Step& step) {
  return std::ranges::any_of(step.pg().timeline_nonces, [&](const auto& local) {
    const model::TimelineRecord* cluster = timeline_record(step, local.first);
    return cluster != nullptr && cluster->nonce != local.second && step.pg().timeline_starts.contains(local.first) &&
           (cluster->nonce + local.second).find(kKeptBy) != std::string::npos;
  });
}

}  // namespace pgdba::ha
