#include "ha/sync/sync_keeper.h"

#include <algorithm>
#include <optional>
#include <set>
#include <utility>

#include "ha/etcd/disk_record.h"
#include "ha/lock/leader_lock.h"
#include "ha/lock/replica_lease.h"
#include "ha/step/keys.h"
#include "ha/sync/standby_streams.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::KeyKind;
using model::SyncNames;
using model::SyncState;

void SyncKeeper::begin_tenure(const Step& step) {
  // Only a paused primary keeps running without the lock, and acquires it again.
  step.is_primary() ? inherit() : note_new_postmaster();
}

void SyncKeeper::inherit() {
  duty_.restart(SyncDuty::Postmaster::same);
  uncertain_ = true;
}

void SyncKeeper::note_restarted_primary() {
  streams_.note_restarted_primary();
  note_new_postmaster();
}

void SyncKeeper::completed(const Finished& finished) {
  if (finished.is<ProbeSync>()) duty_.probe_done(finished.succeeded());
  if (finished.action.purpose == TxnFor::sync_write && !finished.not_applied()) uncertain_ = finished.unanswered();
  if (!finished.succeeded()) return;
  if (const auto* sent = finished.as<SendHeartbeat>())
    sole_standby_.responded(sent->heartbeat.to, finished.done.answered_at);
  if (const auto* ping = finished.as<PingLeader>()) sole_standby_.responded(ping->name, finished.done.answered_at);
}

void SyncKeeper::warn(Step& step) const {
  streams_.warn(step);
}

bool SyncKeeper::commits_may_be_held(const Step& step) const {
  if (!step.sync_wanted() || !step.pg().loaded) return false;
  return !duty_.confirmed() || step.pg().loaded->sync_names.names.contains(std::string(model::kSyncPlaceholder));
}

bool SyncKeeper::wal_is_replicated(const Step& step, const SyncNames& names) const {
  const bool leader_only = step.sync_active() && step.sync().leader == step.self.name && step.sync().standbys.empty() &&
                           step.pg().loaded->sync_names.kind == SyncNames::Kind::none;
  if (!step.sync_wanted() || leader_only || duty_.confirmed_since_start()) return true;
  std::set<std::string> flushed;
  for (const model::ReplicationRow& row : step.answers().replication) {
    if (row.state == "streaming" && names.names.contains(row.application_name) &&
        row.flush >= step.answers().insert_lsn)
      flushed.insert(row.application_name);
  }
  return duty_.commits_wait() && names.kind != SyncNames::Kind::none && std::ssize(flushed) >= names.count;
}

// sole_standby_timeout.
bool SyncKeeper::sole_standby_is_silent(Step& step) {
  const Duration failure_timeout = configured_failure_timeout(step);
  if (step.config().sole_standby_timeout == Duration{} || failure_timeout == Duration{} ||
      step.config().synchronous_mode_strict || !disk_.record())
    return false;
  const std::optional<std::string> name =
      sole_standby_of(step.keys(), step.view.data_servers.value_or(disk_.record()->members), step.self.name);
  if (!name) return false;
  // A standby that cannot reach the primary, but is running, has to be able to take over first.
  if (const auto suspicion = step.keys().suspects.find(*name);
      suspicion != step.keys().suspects.end() && suspicion->second.value.term == step.current_term()) {
    sole_standby_.responded(*name, step.now);
    return false;
  }
  SoleStandby::Input input{
      *name, std::max(step.config().sole_standby_timeout, 2 * failure_timeout), {}, step.answers().flush_lsn};
  for (const model::ReplicationRow& row : step.answers().replication) {
    if (row.application_name == *name) input.confirmed = std::max(input.confirmed.value_or(Lsn{}), row.flush);
  }
  SoleStandby::Watch watch = sole_standby_.watch(input, step.now);
  step.wake(watch.next);
  if (watch.ping) step.emit(std::move(*watch.ping), "the only standby has not answered a heartbeat");
  if (watch.overdue) step.observe(200ms);
  if (watch.silent) streams_.forget(*name);  // its WAL sender remains until wal_sender_timeout
  return watch.silent;
}

SyncInput SyncKeeper::input_for_duty(Step& step, bool sole_standby_silent) {
  SyncInput in;
  in.mode = step.config().synchronous_mode;
  in.loaded = step.pg().loaded->sync_names;
  // An adopted server does not wait for a standby before the first one has joined.
  const bool alone_so_far = step.pg().newcomer.started_elsewhere && in.loaded.kind == SyncNames::Kind::none;
  if (step.keys().sync) in.sync = step.sync();
  const std::set<std::string> listed = in.sync ? in.sync->standbys : std::set<std::string>{};
  in.strict = step.config().synchronous_mode_strict && !(alone_so_far && listed.empty());
  in.node_count = step.sync_node_count();
  in.self = step.self.name;
  in.insert_lsn = step.answers().insert_lsn;
  in.rows = step.answers().replication;
  in.active = streams_.update(step);
  const auto leaves = [&](const std::string& name) {
    return step.member(name) != nullptr && step.member(name)->leaving_sync;
  };
  in.leaving = std::ranges::any_of(listed, leaves);
  const bool all_leave = in.leaving && std::ranges::all_of(listed, leaves);
  in.may_degrade =
      !in.active.empty() || all_leave || sole_standby_silent || !step.waits_until(streams_.commits_alone_from(step));
  return in;
}

ActionId SyncKeeper::write_key(Step& step, const SyncState& value, bool remove, const std::string& why) const {
  Txn txn;
  if (step.rules.w6_takeover_writes_sync) txn.compares.push_back(lock_.still_held());
  txn.compares.push_back(unchanged(KeyKind::sync, step.keys().sync));
  remove ? txn.deletes.push_back(key_of(KeyKind::sync)) : txn.puts.push_back(put(KeyKind::sync, value));
  return step.emit(std::move(txn), why, TxnFor::sync_write);
}

void SyncKeeper::adjust(Step& step, SyncNames& names) {
  const bool sole_standby_silent = sole_standby_is_silent(step);
  const SyncNames& loaded = step.pg().loaded->sync_names;
  if (!step.sync_wanted() && !step.sync_active() && loaded.kind == SyncNames::Kind::none) return;
  // While the files and the server differ, either list may be in force in some process.
  if (!step.dcs_ready() || !step.local_ready() || step.pg().on_disk.sync_names != loaded) return step.observe(20ms);
  if (step.rules.d2_all_members && step.keys().term &&
      (!disk_.record() || disk_.record()->term < step.current_term())) {
    step.say("recording the cluster's term before acknowledging writes");
    return step.observe(10ms);
  }
  // A member that has seen a reset of etcd needs this leader to confirm `sync` by writing it (W13).
  for (const auto& [name, member] : step.keys().members) {
    if (member.value.etcd_reset && step.keys().sync && member.mod > step.keys().sync->mod) uncertain_ = true;
  }
  if (uncertain_ && step.rules.y4_restart_unconfirmed) {
    uncertain_ = step.keys().sync.has_value();
    if (!uncertain_) return;
    write_key(step, step.sync(), false, "invalidating unacknowledged etcd writes");
    return duty_.restart(SyncDuty::Postmaster::same);
  }
  SyncStep next = duty_.next(input_for_duty(step, sole_standby_silent));
  if (sole_standby_silent) next.reason += " (the other data server was silent for sole_standby_timeout)";
  // A WAL sender that has read a new list releases commits only at its standby's next reply. Without new WAL, that
  // takes wal_receiver_status_interval.
  const bool confirmed_before = std::exchange(confirmed_, duty_.confirmed());
  if (confirmed_ && !confirmed_before && loaded.kind != SyncNames::Kind::none)
    step.emit(WriteWal{}, "waking up waiting commits");
  carry_out(step, next, names);
}

void SyncKeeper::carry_out(Step& step, const SyncStep& next, SyncNames& names) {
  switch (next.what) {
    case SyncStep::What::nothing: break;
    case SyncStep::What::wait: step.observe(50ms); break;
    case SyncStep::What::set_names: names = next.names; break;
    case SyncStep::What::probe: step.emit(ProbeSync{}, next.reason); break;
    case SyncStep::What::write_sync: {
      const ActionId write = write_key(step, next.sync, next.sync.leader.empty(), next.reason);
      if (step.rules.q6_every_possible_sync) replica_lease_.note_sync_write(write, next.sync);
      step.observe(20ms);
      break;
    }
    case SyncStep::What::write_wal:
      step.observe(20ms);
      if (step.now >= wal_written_at_ + waits::kRetrySoon) {
        wal_written_at_ = step.now;
        step.emit(WriteWal{}, next.reason);
      }
      step.wake(step.now + 20ms);
      break;
  }
}

}  // namespace pgdba::ha
