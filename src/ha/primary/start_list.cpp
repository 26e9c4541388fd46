#include "ha/primary/start_list.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>

#include "ha/step/keys.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::KeyKind;
using model::SyncNames;

namespace {

constexpr size_t kStartsListed = 8;
// The position in etcd follows the WAL closely enough to keep the next primary's search short.
constexpr uint64_t kAdvanceBytes = 4 << 20;
constexpr Duration kAdvanceBusy = 1s;
constexpr Duration kAdvanceIdle = 10s;

std::string token_prefix(WallTime postmaster) {
  return fmt::format("{:x}.",
                     std::chrono::duration_cast<std::chrono::microseconds>(postmaster.time_since_epoch()).count());
}

Lsn timeline_begin(const model::PgAnswers& primary, uint32_t timeline) {
  const auto own = primary.timeline_ends.lower_bound(timeline);
  return own == primary.timeline_ends.begin() ? Lsn{} : std::prev(own)->second;
}

bool is_ancestor(const model::PrimaryStart& start, const model::PgAnswers& primary) {
  if (start.timeline_begin != timeline_begin(primary, start.timeline)) return false;
  if (start.timeline == primary.timeline) return start.reached <= primary.flush_lsn;
  const auto end = primary.timeline_ends.find(start.timeline);
  return end != primary.timeline_ends.end() && start.reached <= end->second;
}

// Every later primary has the WAL up to this position; 0: not known.
Lsn acknowledged_lsn(const model::PgAnswers& primary, const model::SyncNames& names) {
  if (names.kind == model::SyncNames::Kind::none) return primary.flush_lsn;
  std::vector<Lsn> flushed;
  for (const model::ReplicationRow& row : primary.replication) {
    if (row.state == "streaming" && names.names.contains(row.application_name)) flushed.push_back(row.flush);
  }
  if (names.count < 1 || std::ssize(flushed) < names.count) return {};
  std::ranges::sort(flushed, std::greater<>{});
  return std::min(flushed[static_cast<size_t>(names.count - 1)], primary.flush_lsn);
}

std::string starts_parameter(const model::PrimaryStarts& starts) {
  std::string text;
  for (const model::PrimaryStart& start : starts.list) {
    text += fmt::format("{}{}:{}", text.empty() ? "" : ",", start.token,
                        start.boundary ? std::to_string(*start.boundary) : "-");
  }
  return text;
}

}  // namespace

void StartList::completed(const Finished& finished) {
  if (finished.done.id == search_) found_ = finished.done.starts;
}

std::optional<std::string> StartList::maintain(Step& step) {
  const bool lossless = step.config().synchronous_mode == model::SyncMode::quorum ||
                        (step.sync_wanted() && step.config().synchronous_mode_strict);
  // A server that runs on its own configuration files would keep the parameter through a restart by the operator (T4).
  if (!lossless || step.pg().newcomer.started_elsewhere || !step.answers().started || !step.pg().control) {
    *this = {};
    if (!lossless && step.keys().starts && step.dcs_ready()) {
      step.emit(Txn{{unchanged(KeyKind::leader, step.keys().leader)}, {}, {key_of(KeyKind::starts)}},
                "transaction ID boundaries require quorum mode or strict mode");
    }
    return "";
  }
  if (postmaster_ != step.answers().started && (step.rules.t4_one_postmaster || !postmaster_)) {
    *this = {};
    postmaster_ = step.answers().started;
    deadline_ = step.now + waits::kStartRecorded;
  }
  if (!listed_) identify_start(step);
  if (listed_) store(step);
  if (published_) return starts_parameter(starts_);
  step.observe(10ms);
  return std::nullopt;
}

void StartList::identify_start(Step& step) {
  const model::PgAnswers& primary = step.answers();
  if (found_) return extend(step, *found_);
  if (step.now >= deadline_) return extend(step, {});
  const bool has_history = primary.timeline == 1 || !primary.timeline_ends.empty();
  if (search_ != 0 || !has_history) return;
  if (!step.keys().starts || step.keys().starts->value.system_id != step.pg().control->system_id)
    return extend(step, {});

  starts_ = step.keys().starts->value;
  std::vector<model::PrimaryStart>& list = starts_.list;
  const auto last =
      std::find_if(list.rbegin(), list.rend(), [&](const auto& start) { return is_ancestor(start, primary); });
  if (last == list.rend()) return extend(step, {});
  // The previous agent has recorded this postmaster.
  listed_ = last == list.rbegin() && last->timeline == primary.timeline &&
            last->token.starts_with(token_prefix(*primary.started));
  if (listed_) return;
  search_ = step.emit(
      FindStarts{{primary.timeline, primary.timeline_ends, last->reached, primary.replay_lsn, primary.flush_lsn}},
      "determining the transaction ID boundary");
  if (step.rules.t2_only_ancestors) list.erase(last.base(), list.end());
}

// The last record in `found` is this primary's own. Without it, nothing connects this start to the earlier ones.
void StartList::extend(Step& step, const std::vector<model::StartRecord>& found) {
  const model::PgAnswers& primary = step.answers();
  std::vector<model::PrimaryStart>& list = starts_.list;
  const auto append = [&](const model::StartRecord& record) {
    const auto agent = static_cast<uint32_t>(std::hash<std::string>{}(step.self.run_id));
    list.push_back({fmt::format("{}{:x}.{}", token_prefix(*primary.started), agent, step.next_nonce()), record.next_xid,
                    record.timeline, timeline_begin(primary, record.timeline), record.end});
  };
  if (found.empty() || found.back().timeline != primary.timeline) {
    list.clear();
    append({primary.timeline, primary.flush_lsn, std::nullopt});
  } else {
    for (size_t i = 0; step.rules.t1_every_start && i + 1 < found.size(); ++i) {
      // In a switchover, the shutdown checkpoint and the promotion have the same boundary.
      if (found[i].next_xid != found[i + 1].next_xid) append(found[i]);
    }
    append(found.back());
  }
  if (list.size() > kStartsListed) list.erase(list.begin(), list.end() - kStartsListed);
  starts_.system_id = step.pg().control->system_id;
  listed_ = true;
  deadline_ = step.now + waits::kStartRecorded;
}

void StartList::store(Step& step) {
  const bool stored = step.keys().starts && step.keys().starts->value == starts_;
  if (!published_ && (stored || step.now >= deadline_)) {
    published_ = true;
    return;
  }
  const SyncNames& names = step.pg().loaded->sync_names;
  // A standby that was just cloned lacks the WAL before its base backup.
  const bool standbys_changed = stored && written_under_ != names;
  const bool due = step.now >= written_at_ + (published_ ? kAdvanceBusy : waits::kRetrySoon);
  if (!step.dcs_ready() || !(due || standbys_changed)) return;
  if (stored) {
    Lsn& reached = starts_.list.back().reached;
    const Lsn acknowledged = acknowledged_lsn(step.answers(), names);
    const bool busy = acknowledged.bytes / kAdvanceBytes != reached.bytes / kAdvanceBytes;
    if (acknowledged <= reached || (!busy && step.now < written_at_ + kAdvanceIdle)) return;
    reached = acknowledged;
  }
  written_at_ = step.now;
  written_under_ = names;
  step.emit(Txn{{unchanged(KeyKind::leader, step.keys().leader)}, {put(KeyKind::starts, starts_)}, {}},
            "recording the transaction ID boundaries");
}

}  // namespace pgdba::ha
