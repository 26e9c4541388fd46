#include "agent/flow_monitor.h"

#include <fmt/format.h>

#include <algorithm>

#include "ha/replica/topology.h"
#include "model/tags.h"
#include "wire/own_metrics.h"

namespace pgdba::agent {

namespace {

bool is_running_replica(const model::ClusterView& cluster, const std::string& name) {
  const auto found = cluster.members.find(name);
  return found != cluster.members.end() && found->second.value.state == model::PgState::running &&
         found->second.value.role == model::Role::replica;
}

}  // namespace

int64_t FlowMonitor::Standstill::note(Lsn position, bool should_move, BootTime at) {
  if (std::exchange(position_, position) != position || !should_move) since_.reset();
  if (should_move && !since_) since_ = at;
  return to_ms(at - since_.value_or(at));
}

void FlowMonitor::note(const model::LocalPg& pg, const model::ClusterView* cluster) {
  if (!pg.answers || !pg.loaded || cluster == nullptr) return flow_.reset();
  const model::PgAnswers& answers = *pg.answers;
  if (answers.asked_at == read_at_) return;
  const std::tuple epoch(pg.incarnation, answers.in_recovery, cluster->term ? cluster->term->value.term : 0);
  if (epoch != epoch_) *this = FlowMonitor(self_);
  epoch_ = epoch;
  read_at_ = answers.asked_at;
  primary_ = !answers.in_recovery;
  flow_.emplace();
  measured_.clear();
  note_senders(answers, *cluster);
  if (primary_) {
    note_commits(answers);
    note_sync_standbys(pg, *cluster);
  } else {
    note_receiver(pg, *cluster);
  }
}

void FlowMonitor::report_stall(const std::string& member, int64_t ms) {
  measured_.push_back(member);
  if (flow_ && ms >= wire::kStalledAfter.count()) flow_->stalled_ms[member] = ms;
}

// A stalled connection does not deliver the source's position, so that also comes from the source's member key.
void FlowMonitor::note_receiver(const model::LocalPg& pg, const model::ClusterView& cluster) {
  if (!pg.answers || !pg.loaded || !flow_) return;
  using Upstream = model::PgConfig::Upstream;
  const model::PgAnswers& answers = *pg.answers;
  const bool streams = pg.loaded->upstream == Upstream::member || pg.loaded->upstream == Upstream::remote;
  flow_->source = streams ? pg.loaded->upstream_member : "";
  if (std::exchange(source_, flow_->source) != flow_->source) receiver_ = {};
  Lsn available = answers.upstream_end_lsn;
  if (const auto source = cluster.members.find(source_); source != cluster.members.end())
    available = std::max(available, source->second.value.xlog_location.value_or(Lsn{}));
  // Between two connections, flush_lsn falls back to the last complete record.
  const Lsn position = std::max(answers.flush_lsn, receiver_.position());
  // PostgreSQL requests no WAL from its source while it still replays local or archived WAL, which may be delayed or
  // paused. A reconnection does not end a stall.
  const bool requests_wal =
      answers.receiver_pid != 0 || answers.starved || (receiver_.running() && position == receiver_.position());
  report_stall(self_, receiver_.note(position, !source_.empty() && requests_wal && available > position, read_at_));
  note_replay(answers, std::max(available, position));
}

// The time of the last replayed commit would include the idle period before the next one.
void FlowMonitor::note_replay(const model::PgAnswers& answers, Lsn available) {
  constexpr size_t kMostPositions = 4096;
  const bool first = !std::exchange(replay_measured_, true);
  unreplayed_.try_emplace(available, first ? std::nullopt : std::optional(read_at_));
  unreplayed_.erase(unreplayed_.begin(), unreplayed_.upper_bound(answers.replay_lsn));
  if (unreplayed_.size() > kMostPositions) {  // a long delay is measured more coarsely
    bool drop = true;
    std::erase_if(unreplayed_, [&](const auto&) { return drop = !drop; });
  }
  const auto since = unreplayed_.empty() ? read_at_ : unreplayed_.begin()->second;
  if (flow_ && since) flow_->replay_lag_ms = to_ms(read_at_ - *since);
}

void FlowMonitor::note_senders(const model::PgAnswers& answers, const model::ClusterView& cluster) {
  std::erase_if(senders_, [&](const auto& entry) { return !is_running_replica(cluster, entry.first); });
  std::map<std::string, Lsn> flushed;  // the connection of a member that has restarted can remain beside its new one
  for (const model::ReplicationRow& row : answers.replication) {
    const bool sends_wal = row.state == "streaming" || row.state == "catchup";
    if (sends_wal && row.flush.valid() && row.application_name != self_ &&
        is_running_replica(cluster, row.application_name))
      flushed[row.application_name] = std::max(flushed[row.application_name], row.flush);
  }
  for (const auto& [name, position] : flushed)
    report_stall(name, senders_[name].note(position, answers.flush_lsn > position, read_at_));
}

// PostgreSQL does not record when a wait began, and the age of the statement would include its execution.
void FlowMonitor::note_commits(const model::PgAnswers& answers) {
  if (!flow_) return;
  std::map<std::string, BootTime> waiting;
  for (const std::string& commit : answers.commits_awaiting_standby) {
    const BootTime since = commits_.try_emplace(commit, read_at_).first->second;
    waiting[commit] = since;
    flow_->standby_wait_ms = std::max<int64_t>(flow_->standby_wait_ms, to_ms(read_at_ - since));
  }
  commits_ = std::move(waiting);
  flow_->disk_wait_ms = disk_.note(answers.flush_lsn, answers.sessions_await_wal_write, read_at_);
}

void FlowMonitor::note_sync_standbys(const model::LocalPg& pg, const model::ClusterView& cluster) {
  if (!pg.answers || !pg.loaded || !flow_ || !cluster.config) return;
  const model::DynamicConfig& config = cluster.config->value;
  const bool connected = std::ranges::any_of(pg.answers->replication, [](const model::ReplicationRow& row) {
    return row.sync_state == "sync" || row.sync_state == "quorum";
  });
  const bool missing = config.synchronous_mode != model::SyncMode::off && !pg.loaded->gate_closed && !connected;
  flow_->no_sync_standby_ms = no_sync_standby_.note(Lsn{}, missing, read_at_);
  flow_->commits_alone = missing && pg.loaded->sync_names.kind == model::SyncNames::Kind::none;
  const auto could_be_synchronous = [&](const auto& entry) {
    const model::Tags& tags = entry.second.value.tags;
    return entry.first != self_ && model::may_be_synchronous(tags) &&
           ha::usable_relay(cluster, config, entry.first, tags).empty();
  };
  // Strict mode keeps a standby in the sync set after its member key has expired.
  const bool awaits_standby = cluster.sync && !cluster.sync->value.standbys.empty();
  has_sync_candidate_ = missing && (awaits_standby || std::ranges::any_of(cluster.members, could_be_synchronous));
}

std::vector<wire::OwnMetric> FlowMonitor::metrics() const {
  std::vector<wire::OwnMetric> out;
  if (!flow_) return out;
  const auto add = [&](const wire::Metric& metric, int64_t ms, const std::string& label) {
    out.push_back(wire::valued(metric, fmt::format("{:.3f}", static_cast<double>(ms) / 1000), label));
  };
  for (const std::string& member : measured_) {
    const auto found = flow_->stalled_ms.find(member);
    add(wire::own_metric("pgdba_replica_stalled_seconds"), found == flow_->stalled_ms.end() ? 0 : found->second,
        member);
  }
  if (!primary_) return out;
  add(wire::own_metric("pgdba_commit_wait_seconds"), std::max(flow_->standby_wait_ms, flow_->disk_wait_ms), "");
  add(wire::own_metric("pgdba_no_sync_standby_seconds"), has_sync_candidate_ ? flow_->no_sync_standby_ms : 0, "");
  return out;
}

}  // namespace pgdba::agent
