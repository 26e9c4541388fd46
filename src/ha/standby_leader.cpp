// The standby leader: it holds the lock, replicates from the remote primary, and is followed by the other members.
//
// Invariant (C2): it connects to a remote server only if local WAL is part of that server's history. Before it does, it
// records that server's timelines in etcd, so that the other members identify them as in any other cluster (R1).
#include <fmt/format.h>

#include <algorithm>

#include "ha/impl.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;
using model::PgConfig;
using model::PgProcess;

// Returns true when the server runs with `want`. A server that is starting may need the new source to finish.
bool Core::Impl::run_standby(const PgConfig& want, const std::string& why) {
  if (!running()) observe(50ms);
  if (!local_ready() || (stopped() && !pg().all_dead)) return false;
  if (!running() && !stopped()) {
    if (pg().process == PgProcess::starting && pg().on_disk != want) emit(ApplyConfig{want}, why);
    return false;
  }
  if (!configured(want, why)) return false;
  if (stopped() && may_start()) emit(StartPg{false}, why);
  return running();
}

// Marks the local timeline and those of `source`, first on disk and then in etcd. Returns true when both are current.
bool Core::Impl::record_timelines(const UpstreamHistory* source) {
  const uint32_t own = known_local_wal().timeline;
  std::map<uint32_t, std::string> marks;
  if (source != nullptr) marks = marks_of(*source);
  const auto recorded = c().timelines.find(own);
  if (on_replaced_timeline() && source == nullptr && !remote_urls().empty())
    return true;  // the remote primary decides which one counts
  const auto begin = pg().timeline_starts.find(own);
  marks.emplace(own, recorded != c().timelines.end()
                         ? recorded->second.value.nonce
                         : derived_mark(begin == pg().timeline_starts.end() ? Lsn{} : begin->second));
  Txn txn;
  for (auto& [timeline, mark] : marks) {
    const auto local = pg().timeline_nonces.find(timeline);
    const bool marked = local != pg().timeline_nonces.end();
    if (marked && (timeline == own || pg().timeline_starts.contains(timeline))) mark = local->second;
    if (!marked || local->second != mark) {
      if (local_ready()) emit(RecordTimeline{timeline, mark}, "a timeline of the remote primary");
      return false;
    }
    // Positions compare by term, so the remote primary's timeline must outrank those that this cluster has abandoned.
    const model::Term term = term_of(timeline).value_or(0);
    const bool current = source != nullptr && !source->in_recovery && timeline == source->timeline;
    const auto outranks = [&](const auto& other) {
      return !other.second.value.node.empty() && other.second.value.term > term;
    };
    if (term != 0 && !(current && std::ranges::any_of(c().timelines, outranks))) continue;
    txn.puts.emplace_back(Key{KeyKind::timeline, std::to_string(timeline)},
                          model::TimelineRecord{newest_term + 1, "", mark, 0, {}}, 0);
  }
  if (txn.puts.empty() && (own == leader_timeline() || !end_of_local_wal())) return true;
  begin_standby_term(std::move(txn), "the timelines of the remote primary have changed");
  return false;
}

// Handles a switchover, restart or reinitialization. Returns true if one is in progress.
bool Core::Impl::serve_standby_leader_requests() {
  if (orders.reinitialize && (has_unsaved_wal() || site_superseded() || !of_remote_primary()))
    refuse_to_reinitialize_leader();
  if (orders.reinitialize) {
    copy_remote_primary("reinitialize requested", true);
    return true;
  }
  if (orders.restart.request && !stopped()) {
    if (local_ready() && !orders.restart.stopped)
      emit(StopPg{StopPg::Mode::fast, waits::kOrderedStop}, "restart requested");
    return true;
  }
  if (!c().failover || !c().failover->value.present() || !request_is_due(c().failover->value)) return false;
  const std::string& wanted = c().failover->value.candidate;
  const bool possible = std::ranges::any_of(c().members, [&](const auto& m) {
    const model::Member& member = m.second.value;
    return (wanted.empty() || m.first == wanted) && may_take_over(m.first, member) &&
           member.state == model::PgState::running;
  });
  if (possible) {
    resign_as_standby_leader("switchover requested");
  } else {
    refuse_switchover(wanted, "no running candidate can become the standby leader");
  }
  return true;
}

// Returns true if the data is being replaced. Otherwise the server runs on without this source.
bool Core::Impl::resolve_divergence(const UpstreamHistory& source, WalRelation relation) {
  if (relation == WalRelation::other_system) {
    d.state = fmt::format("{} belongs to a different database system; check standby_cluster.host", source.from);
    return false;
  }
  const model::Position end = known_local_wal();
  const std::string why = fmt::format("local WAL, which ends at {} on timeline {}, is not in the history of {}",
                                      format_lsn(end.lsn), end.timeline, source.from);
  if (const std::string obstacle = why_keep_diverged_data(source); !obstacle.empty()) {
    d.state = why + ": " + obstacle;
    return false;
  }
  if (relation == WalRelation::diverged) return rewind_or_clone(why, true);
  return rewind_or_clone(why + ", which has a different timeline with the same number", false);
}

// Returns true if the data is being replaced because the source no longer has the next WAL segment.
bool Core::Impl::resolve_missing_remote_wal(const UpstreamHistory& source) {
  const bool gone = source.removed && source.next == remote.end.lsn && source.next < source.flush_lsn;
  if (gone && !source.in_recovery) {
    remote.replacing =
        fmt::format("WAL starting at {} is no longer available on {}", format_lsn(source.next), source.from);
  } else if (!stopped()) {
    remote.replacing.clear();
  }
  if (remote.replacing.empty()) return false;
  if (!config().postgresql.clone_on_missing_wal) {
    d.state = fmt::format("{}, and postgresql.clone_on_missing_wal is off: run pgdba cluster reinit {} --force",
                          remote.replacing, self.name);
    return false;
  }
  copy_remote_primary(remote.replacing, true);
  return true;
}

// The position whose segment the remote primary is asked for, once PostgreSQL has long failed to obtain it.
Lsn Core::Impl::overdue_remote_wal() const {
  if (!running() || !pg().answers->wal_exhausted) return {};
  const Duration limit = pg().answers->has_archive ? waits::kNextWalFromArchive : waits::kNextWal;
  const BootTime since = std::max({remote.end_since, remote.streamed_at, server.started_since});
  return now >= since + limit ? remote.end.lsn : Lsn{};
}

// The configuration for the current source; nullopt while the data or the timeline records are being changed.
std::optional<PgConfig> Core::Impl::remote_follower_config() {
  const bool queried = query_remote_servers(overdue_remote_wal());
  const UpstreamHistory* source = remote_source();
  if (!queried && source != nullptr && source->in_recovery) source = nullptr;
  PgConfig want = standby_config(site_superseded() ? PgConfig::Upstream::none : PgConfig::Upstream::remote);
  const WalRelation relation = source == nullptr ? WalRelation::ancestor : relation_to(*source);
  // pg_rewind can copy WAL that the primary has not flushed yet, so being ahead is no reason to discard data.
  const bool fits = relation == WalRelation::ancestor || relation == WalRelation::ahead;
  if (source == nullptr || (!fits && (!queried || source->asked_at <= remote.end_since))) {
    if (!remote_urls().empty() && source == nullptr) d.state = why_no_remote_source();
    // A stream that works is kept, for example when the source has no free connection for the query.
    const bool streams = running() && !pg().answers->streaming_from.empty();
    if (streams && std::ranges::count(remote_urls(), pg().on_disk.upstream_conn_url) > 0) want = pg().on_disk;
    if (source != nullptr || !queried) return stopped() ? std::nullopt : std::optional(want);
    admit_clients(want);
    return record_timelines(nullptr) ? std::optional(want) : std::nullopt;
  }
  if (!fits) {
    if (resolve_divergence(*source, relation)) return std::nullopt;
    if (source->in_recovery) admit_clients(want);
    return record_timelines(nullptr) ? std::optional(want) : std::nullopt;
  }
  if (discard_abandoned_timelines(*source)) return std::nullopt;
  if (resolve_missing_remote_wal(*source) || !record_timelines(source)) return std::nullopt;
  admit_clients(want);
  if (relation == WalRelation::ahead && source->asked_at > remote.end_since && running() &&
      pg().answers->streaming_from.empty()) {
    d.state = fmt::format("local WAL is ahead of {}; if that server has lost WAL, run: pgdba cluster reinit {} --force",
                          source->from, self.name);
    if (source->in_recovery) d.state = why_no_remote_source();
  }
  const bool substitute = source->in_recovery && (remote_urls().size() > 1 || config().site.linked);
  want.upstream_member = substitute ? model::kRemoteStandby : model::kRemotePrimary;
  want.upstream_conn_url = source->from;
  return want;
}

void Core::Impl::follow_remote_primary() {
  tenure.promotion_wanted_at = {};
  const bool streams = running() && !pg().answers->streaming_from.empty();
  if (streams || remote.streamed_at == BootTime{}) remote.streamed_at = now;
  if (!streams) observe(200ms);
  if (stopped() && (!local_ready() || !pg().all_dead)) return;
  if (stopped() && !pg().wal_end && !pg().fresh_copy && now >= retry.measure_at) {
    return measure("checking whether local WAL has diverged from the remote primary");
  }
  note_end_of_wal();
  const std::string routine = d.state;
  const std::optional<PgConfig> want = remote_follower_config();
  if (site_superseded()) {
    d.state = "the other site was promoted, so this site rejects clients; to follow it, run: pgdba cluster demote";
    d.warnings.push_back(d.state);
  } else if (!remote_urls().empty() && now >= remote.streamed_at + waits::kNextWal) {
    d.warnings.push_back(
        "the standby leader is not streaming: " +
        (d.state != routine ? d.state : "check standby_cluster.primary_slot_name and the PostgreSQL log"));
  }
  await_remote_copy();
  if (!want || !run_standby(*want, "leading the standby cluster")) return;
  if (pg().novote && own_position()) return void(emit(ClearNovote{}, "this member is the standby leader"));
  if (!keep_slots(true)) keep_history_files();
  keep_cluster_keys(false);
}

void Core::Impl::lead_standby_cluster() {
  rejoining.leave_sync = false;
  warn_of_wal();
  stop_if_hung();
  if (under_way<Clone>() || under_way<Rewind>()) {
    remote.replacing.clear();
    if (!of_remote_primary())
      return resign_as_standby_leader("this member cannot be promoted while its data is being replaced");
    return copy_remote_primary({}, true);
  }
  if (!present()) {
    if (!local_ready()) return;
    d.state = "the standby leader has no usable data";
    if (unreadable() || !of_remote_primary() || pg().data == model::DataDir::empty)
      return resign_as_standby_leader(d.state);
    return copy_remote_primary(pg().unusable_why, true);
  }
  if (local_ready() && own_position() && lacks_demoted_wal())
    return resign_as_standby_leader("the end of local WAL was lost");
  if (serve_standby_leader_requests() || restart_outgrown()) return;
  if (of_remote_primary()) return follow_remote_primary();
  promote_cluster();
}

}  // namespace pgdba::ha
