#include "ha/etcd/histories.h"

namespace pgdba::ha {

using model::DataWord;
using model::TimelineRecord;

static bool on_same_timeline(const DataWord& a, const DataWord& b) {
  return a.position && b.position && a.position->timeline == b.position->timeline && a.nonce == b.nonce;
}

static const TimelineRecord* find_timeline(const DataWord& report, uint32_t number, const std::string& nonce) {
  const auto found = report.timelines.find(number);
  return found != report.timelines.end() && found->second.nonce == nonce ? &found->second : nullptr;
}

// Whether `older` has seen a term in which its own timeline was continued although a later one had been reserved.
static bool resumed_superseded_timeline(const DataWord& older, const TimelineRecord& own) {
  const TimelineRecord* latest = &own;
  for (const auto& [number, record] : older.timelines) {
    if (record.term > latest->term) latest = &record;
  }
  return older.leader == own.node && !latest->node.empty() && latest->node != own.node;
}

static bool supersedes(const DataWord& newer, const DataWord& older, const DataReports& all) {
  const model::Position end = dated_position(newer, all);
  const TimelineRecord* old = find_timeline(newer, older.position->timeline, older.nonce);
  if (old == nullptr || model::Position{old->term, older.position->timeline, {}} > end) return false;
  if (old->node.empty() || older.timelines.empty()) return true;
  for (const auto& [number, record] : older.timelines) {  // a forced promotion elsewhere was interrupted
    if (record.forced && record.term > end.term && record.parent != end.timeline) return false;
  }
  for (const auto& [number, record] : newer.timelines) {
    if (record.term <= old->term || record.term > end.term) continue;
    if (record.parent == older.position->timeline && older.position->lsn <= record.begins) return true;  // a prefix
    if (find_timeline(older, number, record.nonce) != nullptr) continue;
    // A member that has seen a term has also seen the timelines that were reserved until then.
    if (record.forced || record.term <= older.term) return false;
  }
  return !resumed_superseded_timeline(older, *old);
}

// Uses the latest record of any member on the timeline of `newer`, because a replica's record can be behind its WAL.
static bool timeline_supersedes(const DataWord& newer, const DataWord& older, const DataReports& all) {
  const DataWord* latest = &newer;
  for (const auto& [name, key] : all) {
    const DataWord& other = key.value;
    if (!on_same_timeline(other, newer) || other.timelines.empty()) continue;
    if (latest->timelines.empty() || other.term > latest->term) latest = &other;
  }
  if (latest->timelines.empty()) return dated_position(newer, all) >= dated_position(older, all);
  return supersedes(*latest, older, all);
}

model::Position dated_position(const DataWord& report, const DataReports& all) {
  model::Position position = *report.position;
  for (const auto& [name, key] : all) {
    if (position.term == 0 && on_same_timeline(key.value, report)) position.term = key.value.position->term;
  }
  return position;
}

std::set<std::string> conflicting_members(const DataWord& report, const DataReports& all) {
  std::set<std::string> names;
  for (const auto& [name, key] : all) {
    const DataWord& other = key.value;
    if (!report.position || !other.position || other.system_id != report.system_id) continue;
    if (on_same_timeline(report, other) || report.nonce.empty() || other.nonce.empty()) continue;
    if (!timeline_supersedes(report, other, all) && !timeline_supersedes(other, report, all)) names.insert(name);
  }
  return names;
}

}  // namespace pgdba::ha
