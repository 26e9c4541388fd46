#include "ha/primary/cluster_keys.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <vector>

#include "ha/election/acquisition.h"
#include "ha/lock/failsafe_leader.h"
#include "ha/lock/leader_lock.h"
#include "ha/slots/slot_keeper.h"
#include "ha/step/keys.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::KeyKind;
using model::TermRecord;

void ClusterKeys::maintain(Step& step, bool with_history) {
  if (!step.dcs_ready()) return;
  if (step.pg().control && step.no_cluster()) {
    step.emit(Txn{{lock_.still_held()}, {put(KeyKind::initialize, std::to_string(step.pg().control->system_id))}, {}},
              "the system identifier was missing");
  } else if (!step.keys().config) {
    step.emit(Txn{{absent(KeyKind::config)}, {put(KeyKind::config, PutBootstrapConfig{})}, {}},
              "the dynamic configuration was missing");
  } else if (!failsafe_.publish_key(step) && !(with_history && publish_history(step))) {
    slots_.publish_status(step);
  }
}

// A standby cannot stream unless it receives the history file of every timeline between its own and the primary's. A
// number that another member has used has none here, and a clone has only that of its source's timeline. The content
// does not matter, because the standby uses the newest file. An unknown standby cluster may need them too.
void ClusterKeys::write_history_files(Step& step) {
  if (step.now < std::max(lock_.held_since() + waits::kHistoryFiles, history_files_at_) || !step.rules.r4_history_files)
    return;
  const uint32_t timeline = step.answers().timeline;
  std::vector<uint32_t> missing;
  for (uint32_t t = std::max(2U, timeline - std::min(timeline, kTimelinesWritten)); t < timeline; ++t) {
    if (!step.pg().history_files.contains(t)) missing.push_back(t);
  }
  if (missing.empty()) return;
  history_files_at_ = step.now + waits::kRetry;
  step.emit(SkipTimelines{missing}, "standbys request the history file of every earlier timeline");
}

constexpr const char* kNoReason = "no recovery target specified";  // PostgreSQL's text

std::string ClusterKeys::why_timeline_ended(const Step& step) const {
  if (!step.term_is_ours() || step.keys().term->value.timeline != step.answers().timeline) return kNoReason;
  const TermRecord& term = step.keys().term->value;
  if (term.cause == "switchover" || term.cause == "handover") {
    const auto& key = step.keys().switchover;
    const bool has_reason =
        key && key->value.to == step.self.name && key->value.term + 1 == term.term && !key->value.reason.empty();
    return has_reason ? key->value.reason : fmt::format("{} handed over", term.from);
  }
  if (term.cause == "failover" || term.cause == "lease") {
    const std::string& fate = acquisition_.predecessor_fate();
    return fate.empty() ? fmt::format("failover: {} was lost", term.from) : "failover: " + fate;
  }
  if (term.cause == "recovery") return fmt::format("recovery: {} has the most data", step.self.name);
  if (term.cause == "promotion") return "the standby cluster was promoted";
  if (term.cause == "return") return fmt::format("{} returned", step.self.name);
  return kNoReason;
}

// Returns true if the key is being written.
bool ClusterKeys::publish_history(Step& step) const {
  const auto& history = step.keys().history;
  const auto& starts = step.pg().timeline_starts;
  const uint32_t timeline = step.answers().timeline;
  const uint32_t last = history && !history->value.empty() ? history->value.back().timeline : 0;
  if (timeline <= 1 || last + 1 == timeline || !starts.contains(timeline)) return false;
  std::map<uint32_t, model::HistoryLine> old;
  if (history) {
    for (const model::HistoryLine& line : history->value) old[line.timeline] = line;
  }
  std::vector<model::HistoryLine> lines;
  for (auto each = starts.begin(); each->first < timeline; ++each) {
    const auto next = std::next(each);
    model::HistoryLine line{each->first, next->second, kNoReason, "", ""};
    if (const auto known = old.find(each->first); known != old.end() && known->second.switch_lsn == line.switch_lsn)
      line = known->second;
    if (next->first == timeline && line.new_leader.empty()) {
      line.timestamp = format_utc_offset(step.view.wall);
      line.new_leader = step.self.name;
      line.reason = why_timeline_ended(step);
    }
    lines.push_back(line);
  }
  if (const int keep = step.config().max_timelines_history; keep > 0 && std::ssize(lines) > keep)
    lines.erase(lines.begin(), lines.end() - keep);
  if (lines.empty() || (history && lines == history->value)) return false;
  step.emit(Txn{{}, {put(KeyKind::history, lines)}, {}}, "recording the timeline history");
  return true;
}

}  // namespace pgdba::ha
