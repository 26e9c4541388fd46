#include "agent/own_metrics.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>

#include "agent/status.h"

namespace pgdba::agent {

namespace {

using wire::own_metric;

class OwnList {
 public:
  template <class Number>
  void add(const wire::Metric& metric, Number value, std::string label = {}) {
    out_.push_back(wire::valued(metric, fmt::format("{}", value), std::move(label)));
  }
  void flag(const wire::Metric& metric, bool value, std::string label = {}) {
    add(metric, value ? 1 : 0, std::move(label));
  }
  void seconds(const wire::Metric& metric, Duration value) {
    out_.push_back(wire::valued(metric, fmt::format("{:.3f}", std::chrono::duration<double>(value).count())));
  }
  void timestamp(const wire::Metric& metric, const std::optional<WallTime>& value) {
    if (value) add(metric, std::chrono::floor<std::chrono::seconds>(*value).time_since_epoch().count());
  }
  std::vector<wire::OwnMetric> take() { return std::move(out_); }

 private:
  std::vector<wire::OwnMetric> out_;
};

void add_cluster(const OwnFigures& in, OwnList& out) {
  const Duration none{0};
  out.add(own_metric("pgdba_term"), in.standing.term);
  out.add(own_metric("pgdba_situation"), 1, std::string(name_of(in.standing.situation)));
  if (const auto until = in.standing.supported_until)
    out.seconds(own_metric("pgdba_support_seconds"), std::max<Duration>(none, *until - in.now));
  const bool leads = in.standing.leader && in.standing.deadline;
  out.seconds(own_metric("pgdba_lock_seconds"),
              leads ? std::max<Duration>(none, *in.standing.deadline - in.now) : none);
  out.flag(own_metric("pgdba_frozen"), in.standing.frozen);
  out.seconds(own_metric("pgdba_view_age_seconds"), in.cluster == nullptr ? none : in.now - in.cluster->as_of);
  out.flag(own_metric("pgdba_writable"), in.leaders.writable());
  out.flag(own_metric("pgdba_standby_cluster"),
           in.cluster != nullptr && in.cluster->config && in.cluster->config->value.standby_cluster);
  out.flag(own_metric("pgdba_nostream"), in.pg.on_disk.upstream == model::PgConfig::Upstream::archive);
  out.seconds(own_metric("pgdba_unwritable_seconds_total"), in.leaders.unwritable(in.now));
  for (const auto& [cause, count] : in.leaders.changes())
    out.add(own_metric("pgdba_leader_changes_total"), count, cause);
  const bool sync = in.cluster != nullptr && in.cluster->sync && in.cluster->config &&
                    in.cluster->config->value.synchronous_mode != model::SyncMode::off;
  if (sync) out.add(own_metric("pgdba_sync_standbys"), in.cluster->sync->value.standbys.size());
}

void add_postgres(const OwnFigures& in, OwnList& out) {
  if (!in.pg.answers) return;
  const model::PgAnswers& answers = *in.pg.answers;
  if (answers.in_recovery) {
    out.add(own_metric("pgdba_replay_lag_bytes"), lag_bytes(leader_lsn(in.pg, in.cluster), answers.replay_lsn));
  } else {
    out.flag(own_metric("pgdba_archive_failing"), !answers.not_archived.empty());
  }
  for (const model::Slot& slot : answers.slots) {
    out.add(own_metric("pgdba_slot_wal_bytes"), slot.restart.valid() ? lag_bytes(answers.flush_lsn, slot.restart) : 0,
            slot.name);
  }
  for (const model::Slot& slot : answers.slots) out.flag(own_metric("pgdba_slot_active"), slot.active, slot.name);
  for (const model::Slot& slot : answers.slots)
    out.flag(own_metric("pgdba_slot_copy"), answers.in_recovery && !in.standing.leader && (slot.made || slot.synced),
             slot.name);
  for (const model::Slot& slot : answers.slots) out.flag(own_metric("pgdba_slot_lost"), slot.lost, slot.name);
}

void add_backups(const OwnFigures& in, OwnList& out) {
  const auto add = [&out](const wire::Metric& metric, const wire::JsonValue& figure) {
    if (const auto number = figure.as_integer()) out.add(metric, *number);
  };
  if (in.backups["newest_backup"].is_null()) out.timestamp(own_metric("pgdba_backup_end_time"), in.surroundings.backup);
  add(own_metric("pgdba_backup_end_time"), in.backups["newest_backup"]);
  add(own_metric("pgdba_backup_wal_time"), in.backups["newest_wal"]);
  add(own_metric("pgdba_backup_gaps"), in.backups["gaps"]);
  add(own_metric("pgdba_backup_stored_bytes"), in.backups["bytes"]);
  add(own_metric("pgdba_backup_drill_time"), in.backups["drill"]["at"]);
  if (const auto damaged = in.backups["newest_damaged"].as_boolean())
    out.flag(own_metric("pgdba_backup_damaged"), *damaged);
  if (const auto passed = in.backups["drill"]["ok"].as_boolean())
    out.flag(own_metric("pgdba_backup_drill_ok"), *passed);
}

void add_machine(const OwnFigures& in, OwnList& out) {
  out.add(own_metric("pgdba_unarchived_files"), in.unarchived);
  add_backups(in, out);
  for (const wire::Disk& disk : in.surroundings.disks)
    out.add(own_metric("pgdba_disk_free_bytes"), disk.free, disk.place);
  for (const wire::Disk& disk : in.surroundings.disks)
    out.add(own_metric("pgdba_disk_size_bytes"), disk.size, disk.place);
  out.timestamp(own_metric("pgdba_certificate_end_time"), in.tls.certificate);
  out.timestamp(own_metric("pgdba_authority_end_time"), in.tls.authority);
}

void add_agent(const OwnFigures& in, OwnList& out) {
  out.add(own_metric("pgdba_steps_total"), in.steps);
  out.add(own_metric("pgdba_actions_total"), in.actions);
  if (in.http) {
    out.add(own_metric("pgdba_http_requests_total"), in.http->requests);
    out.add(own_metric("pgdba_http_evicted_total"), in.http->evicted);
  }
  out.add(own_metric("pgdba_log_lines_dropped_total"), in.lines_dropped);
}

}  // namespace

std::vector<wire::OwnMetric> own_metrics(const OwnFigures& figures) {
  OwnList out;
  add_cluster(figures, out);
  add_postgres(figures, out);
  add_machine(figures, out);
  add_agent(figures, out);
  return out.take();
}

}  // namespace pgdba::agent
