// What a leader tells of the timelines before its own: to standbys by files, to people by a key in etcd.
#include <fmt/format.h>

#include <algorithm>

#include "ha/impl.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;

// PostgreSQL lets no standby stream that it cannot give the history file of every timeline between the standby's and
// its own. A number that another member has used up has one only until this one starts again (SkipTimelines), and a
// clone has that of its source's last timeline alone. What the file says does not matter there: the standby goes by the
// newest one. The files are written whether or not a member needs them, because a standby cluster may be unknown here.
void Core::Impl::keep_history_files() {
  const BootTime due = std::max(tenure.since + waits::kHistoryFiles, upkeep.history_files_at);
  if (now < due || !rules.r4_history_files) return;
  const uint32_t timeline = pg().answers->timeline;
  std::vector<uint32_t> missing;
  for (uint32_t t = std::max(2U, timeline - std::min(timeline, kTimelinesWritten)); t < timeline; ++t) {
    if (!pg().history_files.contains(t)) missing.push_back(t);
  }
  if (missing.empty()) return;
  upkeep.history_files_at = now + waits::kRetry;
  emit(SkipTimelines{missing}, "standbys request the history file of every earlier timeline");
}

// Why the timeline before ours ended, for people who read the history. PostgreSQL's own words, where the term does not
// tell.
std::string Core::Impl::why_timeline_ended() const {
  const char* const unknown = "no recovery target specified";
  if (!c().term || c().term->value.leader != self.name || c().term->value.timeline != pg().answers->timeline)
    return unknown;
  const model::TermRecord& term = c().term->value;
  if (term.cause == "switchover" || term.cause == "handover") {
    const bool told =
        c().switchover && c().switchover->value.to == self.name && c().switchover->value.term + 1 == term.term;
    if (told && !c().switchover->value.reason.empty()) return c().switchover->value.reason;
    return fmt::format("{} handed over", term.from);
  }
  if (term.cause == "failover" || term.cause == "lease") {
    return acquisition.last_leader.empty() ? fmt::format("failover: {} was lost", term.from)
                                           : "failover: " + acquisition.last_leader;
  }
  if (term.cause == "recovery") return fmt::format("recovery: {} has the most data", self.name);
  if (term.cause == "promotion") return "the standby cluster was promoted";
  if (term.cause == "return") return fmt::format("{} returned", self.name);
  return unknown;
}

// In etcd, for people. True: it is being written.
bool Core::Impl::write_history() {
  uint32_t timeline = pg().answers->timeline;
  uint32_t last = c().history && !c().history->value.empty() ? c().history->value.back().timeline : 0;
  if (timeline > 1 && last + 1 != timeline && pg().timeline_starts.contains(timeline)) {
    std::vector<model::HistoryLine> lines;
    std::map<uint32_t, model::HistoryLine> old;
    if (c().history) {
      for (const model::HistoryLine& line : c().history->value) old[line.timeline] = line;
    }
    for (auto it = pg().timeline_starts.begin(); it != pg().timeline_starts.end(); ++it) {
      auto next = std::next(it);
      if (next == pg().timeline_starts.end() || next->first > timeline) break;
      model::HistoryLine line{it->first, next->second, "no recovery target specified", "", ""};
      auto known = old.find(it->first);
      if (known != old.end() && known->second.switch_lsn == line.switch_lsn) line = known->second;
      if (next->first == timeline && line.new_leader.empty()) {
        line.timestamp = format_utc_offset(v->wall);
        line.new_leader = self.name;
        line.reason = why_timeline_ended();
      }
      lines.push_back(line);
    }
    int keep = config().max_timelines_history;
    if (keep > 0 && lines.size() > static_cast<size_t>(keep)) lines.erase(lines.begin(), lines.end() - keep);
    if (!lines.empty() && (!c().history || lines != c().history->value)) {
      emit(Txn{{}, {Write{Key{KeyKind::history, {}}, lines, 0}}, {}}, "recording the timeline history", TxnFor::upkeep);
      return true;
    }
  }
  return false;
}

}  // namespace pgdba::ha
