#include "ha/standby_cluster/cluster_promotion.h"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "ha/member/local_server.h"
#include "ha/standby_cluster/standby_term.h"
#include "ha/step/postgres.h"
#include "ha/step/timelines.h"
#include "ha/sync/standby_streams.h"
#include "ha/waits.h"
#include "model/tags.h"

namespace pgdba::ha {

using model::PgConfig;
using model::SyncState;

bool ClusterPromotion::is_archive_pending(const Step& step) const {
  if (!step.running()) return step.pg().restore_command_pid != 0;
  if (!step.answers().has_archive)  // possibly not loaded yet
    return !current_.archive_abandoned && !step.keys().term->value.restore_command.empty();
  return !step.answers().starved || current_.archive_exhausted_at < current_.wanted_at + waits::kRetry;
}

void ClusterPromotion::note_progress(const Step& step) {
  if (std::exchange(current_.restore_command_pid, step.pg().restore_command_pid) != step.pg().restore_command_pid)
    current_.replayed_at = step.now;
  if (!step.running()) return;
  const model::PgAnswers& answers = step.answers();
  const bool advanced = std::exchange(current_.replayed, answers.replay_lsn) != answers.replay_lsn;
  if (advanced || answers.replay_in_conflict || answers.replay_delayed) current_.replayed_at = step.now;
}

void ClusterPromotion::completed(const Finished& finished) {
  if (finished.is<CheckArchiveEnd>() && !finished.dropped()) current_.reached_archive_end = finished.ok();
}

// Stops streaming and replays what is left on disk and in the archive. Returns true when nothing is left.
bool ClusterPromotion::finish_replay(Step& step) {
  note_progress(step);
  const Duration idle = step.now - std::max(current_.wanted_at, current_.replayed_at);
  // `starved` stays set while a slow restore_command fetches the next file, so a later failed attempt must be seen.
  if (step.running() && step.answers().starved && !step.answers().recovery_active)
    current_.archive_exhausted_at = step.pg().measured_at;
  const bool archive_pending = is_archive_pending(step);
  if (idle >= waits::kNextWalFromArchive && archive_pending && !current_.archive_abandoned) {
    current_.archive_abandoned = true;
    stop_now(step, "restore_command makes no progress; promoting without the archive");
    return false;
  }
  const auto source = current_.archive_abandoned ? PgConfig::Upstream::none : PgConfig::Upstream::remote;
  PgConfig want = standby_config(step, source);
  want.long_retry_interval = current_.slow_archive && !current_.archive_abandoned;
  if (!server_.run_standby(step, want, "preparing to promote the cluster")) return false;
  const model::PgAnswers& answers = step.answers();
  // With a walreceiver, the next interval could follow the end of its stream instead of an attempt at the archive.
  if (archive_pending && answers.receiver_pid == 0 && idle >= 2 * waits::kRetry) current_.slow_archive = true;
  if (answers.replay_paused) {
    stop_fast(step, "WAL replay is paused");
    return false;
  }
  if (answers.replay_in_conflict) {
    step.emit(EndRecoveryConflict{}, "the cluster is being promoted");
    return false;
  }
  return answers.wal_exhausted && answers.starved && answers.streaming_from.empty() && !archive_pending;
}

// The members that can replace this leader if it fails during the promotion; nullopt while more may catch up.
std::optional<SyncState> ClusterPromotion::first_sync(const Step& step) const {
  const BootTime limit = std::max(current_.wanted_at, current_.replayed_at) + waits::kStandbyStreams;
  std::vector<std::string> voters;
  for (const auto& [name, member] : step.keys().members) {
    if (name == step.self.name || !model::may_be_synchronous(member.value.tags) || member.value.leaving_sync) continue;
    const auto& rows = step.answers().replication;
    const auto row = std::ranges::find(rows, name, &model::ReplicationRow::application_name);
    if (row == rows.end()) continue;
    if (row->flush >= step.answers().flush_lsn || !step.rules.c7_voters_have_all_wal) {
      voters.push_back(name);
    } else if (step.now < limit) {
      return std::nullopt;
    }
  }
  streams_.rank(step, voters);
  const size_t count = std::min(voters.size(), static_cast<size_t>(step.sync_node_count()));
  if (step.config().synchronous_mode == model::SyncMode::priority) voters.resize(count);
  return SyncState{step.self.name, static_cast<int>(voters.size() - count), {voters.begin(), voters.end()}};
}

void ClusterPromotion::proceed(Step& step) {
  step.say("promoting the cluster: replaying the remaining WAL");
  step.observe(20ms);
  if (current_.wanted_at == BootTime{}) current_.wanted_at = step.now;
  if (!finish_replay(step) || !standby_term_.record_timelines(step, nullptr)) return;
  const Lsn required = step.config().site.required_lsn;
  if (step.rules.c5_required_position && step.answers().flush_lsn < required) {
    step.say("not promoted: local WAL ends before {}, where the other site stopped; run: pgdba cluster promote",
             format_lsn(required));
    step.report("role_change_waiting", step.state());
    const auto has_it = [&](const auto& m) {
      return step.may_take_over(m.first, m.second.value) && m.second.value.xlog_location >= required;
    };
    if (std::ranges::any_of(step.keys().members, has_it)) standby_term_.resign(step, step.state());
    return;
  }
  if (step.answers().has_archive && !current_.reached_archive_end.has_value()) {
    step.emit(CheckArchiveEnd{known_local_wal(step)}, "preparing to promote the cluster");
    return;
  }
  if (step.pg().novote) return void(step.emit(ClearNovote{}, "the cluster is promoted with this data"));
  const std::optional<SyncState> sync = step.sync_wanted() ? first_sync(step) : std::nullopt;
  const bool incomplete = current_.archive_abandoned || !current_.reached_archive_end.value_or(true);
  if (sync || !step.sync_wanted()) standby_term_.end(step, sync, incomplete);
}

void ClusterPromotion::warn_of_abandoned_archive(Step& step) {
  const WallTime at = step.keys().term ? step.keys().term->value.archive_abandoned_at : WallTime{};
  if (at != WallTime{} && step.view.wall < at + waits::kAbandonedArchiveShown) step.report("promoted_without_archive");
}

}  // namespace pgdba::ha
