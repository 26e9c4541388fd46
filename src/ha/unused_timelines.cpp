// R6: history files of timelines for which this member has no WAL.
//
// A promotion writes the history file before the first record, and a standby fetches that file before the WAL. If the
// promoted server fails in between, the file remains and PostgreSQL makes that timeline its recovery target. It then
// refuses every leader that branches off elsewhere. If it is promoted before it has reached the beginning of that
// timeline, it writes a history that no standby can follow.
//
// Invariant: a history file is removed only while PostgreSQL is stopped, and only if local WAL ends on an earlier
// timeline. A running server is restarted for this at most once for each term and timeline, because restore_command or
// the upstream server can supply the file again.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include "ha/impl.h"

namespace pgdba::ha {

// The timelines after the end of local WAL that have a history file and satisfy `unwanted`.
template <class Predicate>
static std::vector<uint32_t> later_timelines(const model::LocalPg& local, const model::Position& end,
                                             Predicate unwanted) {
  std::vector<uint32_t> found;
  for (const auto& [timeline, begin] : local.timeline_starts) {
    if (timeline > end.timeline && local.history_files.contains(timeline) && unwanted(timeline, begin)) {
      found.push_back(timeline);
    }
  }
  return found;
}

bool Core::Impl::discard_timelines(std::vector<uint32_t> unused, uint32_t wanted, Duration restart_after) {
  UnusedTimelines& seen = rejoining.unused_timelines;
  if (unused.empty() || !rules.r6_discard_unused) {
    seen.since.reset();
    return false;
  }
  if (!local_ready()) return false;
  const std::string why =
      fmt::format("the local timeline {} has no WAL and is not part of the history of the leader's timeline {}",
                  fmt::join(unused, ", "), wanted);
  if (stopped()) {
    seen.since.reset();
    emit(DiscardTimelines{std::move(unused)}, why);
    return true;
  }
  const std::pair attempt(current_term(), wanted);
  if (seen.restarted_for == attempt) return false;
  const BootTime due = seen.since.value_or(now) + restart_after;
  seen.since = due - restart_after;
  if (now < due) {
    wake(due);
    return false;
  }
  seen.restarted_for = attempt;
  emit(StopPg{StopPg::Mode::fast, b.fast_stop}, why);
  return true;
}

bool Core::Impl::discard_abandoned_timelines(const UpstreamHistory& source) {
  const auto end = end_of_local_wal();
  if (!end) return false;
  // Without the source's history file, PostgreSQL has not reached the source yet, and a restart would not help.
  if (running() && (!pg().answers->streaming_from.empty() || !pg().timeline_starts.contains(source.timeline))) {
    rejoining.unused_timelines.since.reset();
    return false;
  }
  const auto abandoned = [&](uint32_t timeline, Lsn) {
    // In a standby cluster, the source can be behind, can have moved on, or can have been deposed (C3).
    if (timeline > source.timeline) return !in_standby_term();
    return (timeline != source.timeline && !source.ends.contains(timeline)) || timeline_collides(timeline, source);
  };
  return discard_timelines(later_timelines(pg(), *end, abandoned), source.timeline, waits::kStandbyStreams);
}

bool Core::Impl::discard_unreached_timelines(uint32_t promotes_to) {
  const auto end = end_of_local_wal();
  if (!end) return false;
  const auto unreached = [&](uint32_t timeline, Lsn begin) { return timeline < promotes_to && begin > end->lsn; };
  return discard_timelines(later_timelines(pg(), *end, unreached), promotes_to, {});
}

}  // namespace pgdba::ha
