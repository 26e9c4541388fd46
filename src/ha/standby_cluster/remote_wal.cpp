#include "ha/standby_cluster/remote_wal.h"

#include <utility>

namespace pgdba::ha {

namespace {

constexpr std::string_view kDerivedMarkPrefix = "foreign@";
constexpr size_t kMarkedTimelines = 16;

std::map<uint32_t, Lsn> timeline_begins(const UpstreamHistory& source) {
  std::map<uint32_t, Lsn> begins;
  Lsn begin;
  for (const auto& [timeline, end] : source.ends) begins[timeline] = std::exchange(begin, end);
  begins[source.timeline] = begin;
  return begins;
}

bool timelines_collide(const model::LocalPg& local, const UpstreamHistory& source) {
  for (const auto& [timeline, begin] : timeline_begins(source)) {
    const auto local_begin = local.timeline_starts.find(timeline);
    if (local_begin == local.timeline_starts.end()) continue;
    if (local_begin->second != begin && begin != Lsn{}) return true;
    const auto ours = local.timeline_nonces.find(timeline);
    const auto theirs = source.marks.find(timeline);
    // The system identifier already identifies timeline 1.
    if (timeline == 1 || ours == local.timeline_nonces.end() || theirs == source.marks.end()) continue;
    const bool derived = is_derived_mark(ours->second) || is_derived_mark(theirs->second);
    if (!derived && ours->second != theirs->second) return true;
  }
  return false;
}

}  // namespace

WalRelation compare_wal(const model::LocalPg& local, const model::Position& end, const UpstreamHistory& source) {
  if (!local.control || local.control->system_id != source.system_id) return WalRelation::other_system;
  if (timelines_collide(local, source)) return WalRelation::collision;
  if (end.timeline == source.timeline) return end.lsn <= source.flush_lsn ? WalRelation::ancestor : WalRelation::ahead;
  const auto fork = source.ends.find(end.timeline);
  return fork != source.ends.end() && end.lsn <= fork->second ? WalRelation::ancestor : WalRelation::diverged;
}

std::map<uint32_t, std::string> marks_of(const UpstreamHistory& source) {
  std::map<uint32_t, std::string> marks;
  for (const auto& [timeline, begin] : timeline_begins(source)) {
    const auto given = source.marks.find(timeline);
    marks[timeline] = given == source.marks.end() ? derived_mark(begin) : given->second;
    if (marks.size() > kMarkedTimelines) marks.erase(marks.begin());
  }
  return marks;
}

bool is_derived_mark(const std::string& mark) {
  return mark.starts_with(kDerivedMarkPrefix);
}

std::string derived_mark(Lsn begin) {
  return std::string(kDerivedMarkPrefix) + format_lsn(begin);
}

}  // namespace pgdba::ha
