// Transaction ID boundaries: the list of starts that a primary publishes (docs/design/transaction-recovery.md).
//
// Invariant: the list ends with the start of the running postmaster (T4). From its first entry on, it contains every
// start in this primary's WAL that could have reused an ID (T1), and no start of another branch (T2).
//
// An entry in etcd states only that the WAL contains no later start before a certain position. The next primary
// searches its own WAL from there. An outdated or missing key can therefore shorten the list, but cannot make it wrong.
#include <fmt/format.h>

#include <algorithm>
#include <functional>

#include "ha/impl.h"

namespace pgdba::ha {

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

std::optional<std::string> Core::Impl::maintain_starts() {
  const bool lossless =
      config().synchronous_mode == model::SyncMode::quorum || (sync_wanted() && config().synchronous_mode_strict);
  // A server that runs on its own configuration files would keep the parameter through a restart by the operator (T4).
  if (!lossless || pg().newcomer.started_elsewhere || !pg().answers->started || !pg().control) {
    own_start = {};
    if (!lossless && c().starts && dcs_ready()) {
      emit(Txn{{unchanged(model::KeyKind::leader, c().leader)}, {}, {model::Key{model::KeyKind::starts, {}}}},
           "transaction ID boundaries require quorum mode or strict mode", TxnFor::upkeep);
    }
    return "";
  }
  if (own_start.postmaster != pg().answers->started && (rules.t4_one_postmaster || !own_start.postmaster)) {
    own_start = {};
    own_start.postmaster = pg().answers->started;
    own_start.deadline = now + waits::kStartRecorded;
  }
  if (!own_start.listed) identify_start();
  if (own_start.listed) store_starts();
  if (own_start.published) return starts_parameter(own_start.starts);
  observe(10ms);
  return std::nullopt;
}

void Core::Impl::identify_start() {
  const model::PgAnswers& primary = *pg().answers;
  if (own_start.found) return list_starts(*own_start.found);
  if (now >= own_start.deadline) return list_starts({});
  if (own_start.search != 0) return;
  const bool has_history = primary.timeline == 1 || !primary.timeline_ends.empty();
  if (!has_history) return;
  if (!c().starts || c().starts->value.system_id != pg().control->system_id) return list_starts({});

  own_start.starts = c().starts->value;
  std::vector<model::PrimaryStart>& list = own_start.starts.list;
  const auto last =
      std::find_if(list.rbegin(), list.rend(), [&](const auto& start) { return is_ancestor(start, primary); });
  if (last == list.rend()) return list_starts({});
  // The previous agent has recorded this postmaster.
  own_start.listed = last == list.rbegin() && last->timeline == primary.timeline &&
                     last->token.starts_with(token_prefix(*primary.started));
  if (own_start.listed) return;
  own_start.search =
      emit(FindStarts{{primary.timeline, primary.timeline_ends, last->reached, primary.replay_lsn, primary.flush_lsn}},
           "determining the transaction ID boundary");
  if (rules.t2_only_ancestors) list.erase(last.base(), list.end());
}

// The last record in `found` is this primary's own. Without it, nothing connects this start to the earlier ones.
void Core::Impl::list_starts(const std::vector<model::StartRecord>& found) {
  const model::PgAnswers& primary = *pg().answers;
  std::vector<model::PrimaryStart>& list = own_start.starts.list;
  const auto append = [&](const model::StartRecord& record) {
    const auto agent = static_cast<uint32_t>(std::hash<std::string>{}(self.run_id));
    list.push_back({fmt::format("{}{:x}.{}", token_prefix(*primary.started), agent, ++nonces), record.next_xid,
                    record.timeline, timeline_begin(primary, record.timeline), record.end});
  };
  if (found.empty() || found.back().timeline != primary.timeline) {
    list.clear();
    append({primary.timeline, primary.flush_lsn, std::nullopt});
  } else {
    for (size_t i = 0; rules.t1_every_start && i + 1 < found.size(); ++i) {
      // In a switchover, the shutdown checkpoint and the promotion have the same boundary.
      if (found[i].next_xid != found[i + 1].next_xid) append(found[i]);
    }
    append(found.back());
  }
  if (list.size() > kStartsListed) list.erase(list.begin(), list.end() - kStartsListed);
  own_start.starts.system_id = pg().control->system_id;
  own_start.listed = true;
  own_start.deadline = now + waits::kStartRecorded;
}

void Core::Impl::store_starts() {
  const bool stored = c().starts && c().starts->value == own_start.starts;
  if (!own_start.published && (stored || now >= own_start.deadline)) {
    own_start.published = true;
    return;
  }
  // A standby that was just cloned lacks the WAL before its base backup.
  const bool standbys_changed = stored && own_start.written_under != pg().loaded->sync_names;
  const bool due = now >= own_start.written_at + (own_start.published ? kAdvanceBusy : waits::kRetrySoon);
  if (!dcs_ready() || !(due || standbys_changed)) return;
  if (stored) {
    Lsn& reached = own_start.starts.list.back().reached;
    const Lsn acknowledged = acknowledged_lsn(*pg().answers, pg().loaded->sync_names);
    const bool busy = acknowledged.bytes / kAdvanceBytes != reached.bytes / kAdvanceBytes;
    if (acknowledged <= reached || (!busy && now < own_start.written_at + kAdvanceIdle)) return;
    reached = acknowledged;
  }
  own_start.written_at = now;
  own_start.written_under = pg().loaded->sync_names;
  emit(Txn{{unchanged(model::KeyKind::leader, c().leader)},
           {Write{model::Key{model::KeyKind::starts, {}}, own_start.starts, 0}},
           {}},
       "recording the transaction ID boundaries", TxnFor::upkeep);
}

}  // namespace pgdba::ha
