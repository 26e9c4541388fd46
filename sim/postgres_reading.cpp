// What a member reads of its simulated PostgreSQL, and what a trace says of it.
#include <fmt/ranges.h>

#include <algorithm>

#include "postgres.h"
#include "world.h"

namespace pgdba::sim {

std::string Postgres::summary() const {
  static constexpr std::string_view phases[] = {"stopped",   "starting", "in recovery",
                                                "promoting", "primary",  "stopping"};
  static constexpr std::string_view data[] = {"empty", "unusable", "present"};
  std::string text = fmt::format(
      "postgres {}{}, data {}{}, {} records to {} of timeline {}, ssn {}({}), gate {}, term {}",
      phases[static_cast<size_t>(phase_)], server.frozen() ? " (frozen)" : "", data[static_cast<size_t>(dir.kind)],
      dir.novote     ? " novote"
      : dir.pristine ? " pristine"
                     : "",
      dir.wal.size(), format_lsn(end()), timeline(), loaded_.sync_names.count, fmt::join(loaded_.sync_names.names, " "),
      loaded_.gate_closed ? "closed" : "open", loaded_.term);
  if (phase_ == Phase::recovery)
    text += fmt::format(", {}, {}", recovery_.exhausted ? "exhausted" : "replaying",
                        receiver_ ? "streams from " + world_.name(receiver_->up) : "no receiver");
  for (const auto& c : senders_)
    text += fmt::format(", sends to {} (sent {}, flushed {}{}{})", c->application_name, c->sent, format_lsn(c->flushed),
                        c->sending ? ", sending" : "", c->up_open && c->down_open ? "" : ", half open");
  return text;
}

void Postgres::look_at_files(model::LocalPg& out) const {
  out.data = dir.kind;
  out.unusable_why = dir.why;
  out.standby_signal = dir.standby_signal;
  // As pg::Observer does: the mark of a copy says nothing of a PANIC, which wants one of its own.
  out.fresh_copy = dir.novote && dir.fresh_copy && !exit_after_panic;
  out.novote = dir.novote && (out.fresh_copy || !dir.fresh_copy);
  out.pristine = dir.kind == model::DataDir::present && dir.pristine;
  out.timeline_nonces = dir.nonces;
  out.timeline_starts = dir.timeline_starts;
  out.timeline_starts.insert(dir.empty_timelines.begin(), dir.empty_timelines.end());
  out.history_files = dir.known_timelines;
  out.users_missing = dir.no_roles;
  out.newcomer.restored = out.newcomer.unclaimed = dir.backup;
  out.newcomer.to_recover = out.newcomer.recovery_asked = dir.to_recover;
  out.control.reset();
  if (dir.kind == model::DataDir::present && !dir.wal.empty()) {
    const Record& last = world_.records[dir.wal[std::min(dir.checkpoint, dir.wal.size() - 1)]];
    out.control = model::ControlFile{dir.system_id, dir.control, last.timeline, last.end, true};
  }
  out.on_disk = dir.on_disk;
}

void Postgres::look(model::LocalPg& out) const {
  look_at_files(out);
  out.process = !postmaster_                ? model::PgProcess::stopped
                : phase_ == Phase::starting ? model::PgProcess::starting
                : phase_ == Phase::stopping ? model::PgProcess::stopping
                                            : model::PgProcess::running;
  out.all_dead = all_dead();
  out.incarnation = incarnation_;
  out.exit_unexpected = exit_unexpected;
  out.exit_after_panic = exit_after_panic;
  out.wal_end.reset();
  const bool ending = postmaster_ && phase_ == Phase::stopping && dir.control == model::ControlState::shut_down;
  if (((measured_ && !postmaster_) || ending) && !dir.wal.empty()) out.wal_end = model::Position{0, timeline(), end()};
  out.loaded.reset();
  out.answers.reset();
  out.query_timed_out = postmaster_ && server.frozen() && phase_ != Phase::starting;
  if (!answers()) return;
  out.loaded = loaded_;
  model::PgAnswers& a = out.answers.emplace();
  a.in_recovery = phase_ != Phase::primary;
  a.timeline = timeline();
  if (world_.options.xid_boundaries) a.started = started_;
  a.flush_lsn = reported_position();
  a.replay_lsn =
      recovery_.replayed == 0 ? Lsn{} : world_.records[dir.wal[std::min(recovery_.replayed, dir.wal.size()) - 1]].end;
  if (phase_ == Phase::primary) {
    a.insert_lsn = Lsn{end().bytes + (wait_for_disk_ > 0 ? 8 : 0)};
    uint32_t parent = 0;
    for (const auto& [number, begin] : dir.timeline_starts) {
      if (parent != 0) a.timeline_ends[parent] = begin;
      parent = number;
    }
  } else {
    a.wal_exhausted = recovery_.exhausted;
    a.incomplete_record = recovery_.exhausted && has_incomplete_record();
    a.replay_paused = a.outgrown = recovery_.outgrown;
    if (recovery_.exhausted && !recovery_.outgrown && world_.events.now() >= recovery_.replay_blocked_until)
      a.replay_lsn = end();
    if (receiver_) {
      a.streaming_from = receiver_->up < world_.plan.members ? world_.name(receiver_->up) : obeyed_.upstream_member;
      a.streaming_timeline = world_.node(receiver_->up).pg.timeline();
    }
    a.frozen_nonce = recovery_.frozen_nonce;
  }
  look_at_senders(a);
  look_at_slots(a);
  a.client_transactions = statements_ + static_cast<int>(waiters_.size());
  a.client_sessions = a.client_transactions;
  a.pooler_auth_present = dir.pooler_auth;
}

void Postgres::look_at_senders(model::PgAnswers& answers) const {
  for (const auto& c : senders_) {
    if (!c->up_open) continue;
    model::ReplicationRow row;
    row.pid = c->pid;
    row.application_name = c->application_name;
    row.client_addr = world_.name(c->down);
    row.state = c->is_clone ? "backup" : c->flushed >= c->caught_up_at ? "streaming" : "catchup";
    bool named = loaded_.sync_names.names.contains(c->application_name);
    // Each walsender shows its own reading of the setting.
    row.sync_priority = c->names.names.contains(c->application_name) ? 1 : 0;
    row.sync_state = !named ? "async" : loaded_.sync_names.kind == model::SyncNames::Kind::any ? "quorum" : "sync";
    row.sent = row.write = row.flush = row.replay = c->flushed;
    answers.replication.push_back(std::move(row));
  }
}

}  // namespace pgdba::sim
