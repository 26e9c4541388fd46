#include "ha/upgrade.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace pgdba::ha {

namespace {

using model::Upgrade;
using UpgradePhase = Upgrade::Phase;
using UpgradeStep = Upgrade::Step;

constexpr Duration kUpgradeNotice = 1500ms;  // three polls of a pooler that uses the REST API
constexpr Duration kUpgradeDrain = 2s;       // unless a pooler sets switchover_drain_timeout
constexpr Duration kUpgradeHold = 60s;
constexpr Duration kUpgradeBeat = 1s;
constexpr Duration kUpgradeSilence = 10s;
constexpr Duration kUpgradeRetry = 1s;

Duration upgrade_drain_timeout(const model::ClusterView& cluster) {
  int64_t longest = 0;
  for (const auto& [name, pooler] : cluster.poolers) longest = std::max(longest, pooler.value.drain_ms);
  return longest == 0 ? kUpgradeDrain : Duration(std::chrono::milliseconds(longest));
}

bool has_system(const model::ClusterView& cluster, const std::string& system) {
  return cluster.initialize && cluster.initialize->value == system;
}

model::TermRecord term_record(const model::ClusterView& cluster) {
  return cluster.term ? cluster.term->value : model::TermRecord{};
}

bool is_synchronous(const model::ClusterView& cluster) {
  return cluster.config && cluster.config->value.synchronous_mode != model::SyncMode::off;
}

// Data that has missed the upgrade or that a rollback has abandoned, or an empty directory with the wrong programs.
bool has_wrong_version(const UpgradeView& view, const std::string& self) {
  const Upgrade& record = *view.record;
  if (record.on_new_version()) {
    const bool missed =
        view.system == record.old_system && (record.phase == UpgradePhase::finished || !record.members.contains(self));
    return has_system(*view.cluster, record.new_system) && view.major != record.to && (view.system.empty() || missed);
  }
  return record.phase == UpgradePhase::reverted && has_system(*view.cluster, record.old_system) &&
         view.major == record.to && (view.system.empty() || view.system == record.new_system);
}

bool record_is_lost(const UpgradeView& view) {
  return view.record == nullptr || view.record->id != view.mark.record.id ||
         view.record->phase < UpgradePhase::converting;
}

// A rollback resets the beats. It keeps the steps, which are needed if it is canceled.
bool has_stopped_for_rollback(const Upgrade& record, const std::string& name) {
  const auto member = record.members.find(name);
  return member != record.members.end() && member->second.beats > 0;
}

// Without its lock, a primary is stopped within ttl, unless the cluster is paused or replicas extend its deadline.
bool last_primary_expires(const Upgrade& record, const model::ClusterView& cluster) {
  if (!cluster.config || cluster.config->value.pause) return false;
  const model::TermRecord last = term_record(cluster);
  const auto refuses_consent = [&](const auto& member) { return has_stopped_for_rollback(record, member.first); };
  const bool failsafe = cluster.config->value.failsafe_mode && cluster.failsafe;
  if (failsafe && std::ranges::none_of(cluster.failsafe->value, refuses_consent)) return false;
  if (last.failure_timeout == Duration{} && cluster.config->value.failure_timeout == Duration{}) return true;
  return std::ranges::all_of(record.members, [&](const auto& member) {
    return member.first == last.leader || has_stopped_for_rollback(record, member.first);
  });
}

}  // namespace

UpgradeWrite Upgrader::announce(Upgrade record, const model::ClusterView& cluster) {
  record.phase = UpgradePhase::announced;
  record.term = term_record(cluster).term;
  record.hold = upgrade_drain_timeout(cluster) + kUpgradeHold;
  return {std::move(record)};
}

UpgradeWrite Upgrader::request_rollback(Upgrade record, const model::ClusterView& cluster) {
  record.phase = UpgradePhase::reverting;
  record.hold = kUpgradeHold;
  for (const auto& [name, member] : cluster.members) record.members.try_emplace(name);
  if (cluster.sync) {
    for (const std::string& name : cluster.sync->value.standbys) record.members.try_emplace(name);
  }
  for (auto& [name, member] : record.members) member.beats = 0;
  return {std::move(record), term_record(cluster), ""};
}

bool Upgrader::suspends_core(const UpgradeView& view) const {
  if (view.mark.stage == Stage::outdated && !rules_.u6_outdated_stays_down && record_is_lost(view)) return false;
  if (view.mark.stage != Stage::none && view.mark.stage != Stage::installed) return true;
  if (view.record == nullptr) return false;
  return view.record->phase == UpgradePhase::converting || view.record->phase == UpgradePhase::reverting ||
         has_wrong_version(view, self_);
}

UpgradeDecision Upgrader::step(const UpgradeView& view) {
  view_ = &view;
  out_ = {};
  if (view.record != nullptr) observe();
  const bool reverting = view.record != nullptr && record().phase == UpgradePhase::reverting;
  switch (view.mark.stage) {
    case Stage::joined: resolve(); break;
    case Stage::installing: run_then_mark(UpgradeJob::install, Stage::installed, "installing the upgraded data"); break;
    case Stage::outdated: stay_outdated(); break;
    case Stage::discarding: run_then_mark(UpgradeJob::discard, Stage::none, "deleting the data for a clone"); break;
    case Stage::installed:
      // Deleting files would prolong the wait of the clients.
      if (view.record == nullptr || record().hold == Duration{} || (!record().on_new_version() && !reverting) ||
          has_wrong_version(view, self_)) {
        run_then_mark(UpgradeJob::clean, Stage::none, "deleting the old data directory");
        break;
      }
      [[fallthrough]];
    case Stage::none:
      if (view.record != nullptr) follow_record();
      break;
  }
  // PostgreSQL is down in these stages, and a job that keeps failing must not block the rollback.
  if (reverting && (view.mark.stage == Stage::installing || view.mark.stage == Stage::discarding)) confirm_stop();
  if (!jobs_.error.empty() && !out_.state.empty()) out_.state += ": " + jobs_.error;
  return std::move(out_);
}

void Upgrader::observe() {
  if (phase_.id != record().id) jobs_ = {jobs_.running, {}, {}, {}};
  if (phase_.id != record().id || phase_.phase != record().phase) {
    phase_ = {record().id, record().phase, view_->now};
    // These results hold only in the phase that requested them.
    for (const UpgradeJob job : {UpgradeJob::rehearse, UpgradeJob::verify_primary}) {
      jobs_.done.erase(job);
      if (jobs_.running == job) jobs_.running.reset();
    }
  }
  const Etcd last = std::exchange(etcd_, {cluster().cluster_id, cluster().raft_term, cluster().revision});
  if (last.revision != 0 &&
      (etcd_.cluster_id != last.cluster_id || etcd_.raft_term < last.raft_term || etcd_.revision < last.revision))
    phase_.etcd_replaced = true;
  for (const auto& [name, member] : record().members) {
    auto& seen = phase_.beats.try_emplace(name, member.beats, view_->now).first->second;
    if (seen.first != member.beats) seen = {member.beats, view_->now};
  }
}

void Upgrader::job_ended(UpgradeJobResult result, BootTime now) {
  const auto job = std::exchange(jobs_.running, std::nullopt);
  jobs_.error = result.error;
  if (!result.error.empty()) {
    jobs_.retry_at = now + kUpgradeRetry;
  } else if (job) {
    jobs_.done[*job] = std::move(result);
  }
}

const UpgradeJobResult* Upgrader::require(UpgradeJob job) {
  if (const auto done = jobs_.done.find(job); done != jobs_.done.end()) return &done->second;
  if (jobs_.running != job && view_->now >= jobs_.retry_at) out_.job = jobs_.running = job;
  return nullptr;
}

void Upgrader::run_then_mark(UpgradeJob job, Stage next, const char* state) {
  out_.state = state;
  if (require(job) == nullptr) return;
  out_.mark = {next, view_->mark.record};
  jobs_ = {};
}

void Upgrader::follow_record() {
  if (record().phase == UpgradePhase::converting) {
    join();
  } else if (record().undecided()) {
    drain();
  } else if (record().phase == UpgradePhase::reverting) {
    roll_back();
  } else if (has_wrong_version(*view_, self_)) {
    discard_for_clone();
  } else if (record().hold != Duration{}) {
    release_clients();
  }
}

void Upgrader::join() {
  out_.state = "waiting for the end of a major upgrade";
  const auto own = record().members.find(self_);
  if (own == record().members.end()) return;
  // Progress without a mark means that the disk was replaced or that etcd was restored.
  if (own->second.beats > 0 || view_->system != record().old_system)
    return abort(self_ + " no longer has the data that was being upgraded", false);
  if (view_->now > phase_.since + kUpgradeSilence) return abort(self_ + " could not record the upgrade on its disk");
  phase_.joined = true;
  set_stage(Stage::joined);
}

bool Upgrader::command_is_gone() const {
  return view_->now > std::max(view_->command_seen, phase_.since) + kUpgradeSilence / 2;
}

void Upgrader::abort(const std::string& why, bool source_responds) {
  UpgradeWrite write{record()};
  write.record.phase = UpgradePhase::aborted;
  write.record.error = why;
  if (record().phase != UpgradePhase::converting) {
    write.record.hold = {};
  } else if (source_responds && term_record(cluster()).leader == record().source) {
    // A failover would empty the unlogged tables.
    write.term = term_record(cluster());
    write.leader = record().source;
  }
  out_.state = "aborting the upgrade";
  out_.write = std::move(write);
}

// A pooler that has not answered within the grace period is dead or cannot reach etcd, as in a switchover.
std::string Upgrader::undrained_pooler(bool grace_over) const {
  for (const auto& [name, pooler] : cluster().poolers) {
    const bool answered = cluster().upgrade && pooler.mod > cluster().upgrade->mod;
    if (answered ? pooler.value.state == model::PoolerRecord::State::drained : grace_over) continue;
    return pooler.value.blocked_by.empty() ? name : name + ": " + pooler.value.blocked_by;
  }
  return {};
}

void Upgrader::drain() {
  if (!cluster().leader || term_record(cluster()).term != record().term) return abort("the leader changed");
  if (self_ != record().source) return;
  if (command_is_gone()) return abort("the command was interrupted");
  if (cluster().config && cluster().config->value.pause) return abort("the cluster was paused");
  if (!jobs_.error.empty()) return abort(jobs_.error);
  if (view_->now > phase_.since + record().hold - kUpgradeSilence) return abort("the final checkpoint took too long");
  UpgradeWrite write{record()};
  if (record().phase == UpgradePhase::announced) {
    if (view_->now < phase_.since + kUpgradeNotice) return;
    write.record.phase = UpgradePhase::draining;
    out_.write = std::move(write);
    return;
  }
  const bool grace_over = view_->now >= phase_.since + upgrade_drain_timeout(cluster());
  if (const std::string pooler = undrained_pooler(grace_over); !pooler.empty()) {
    if (!grace_over) return;
    if (!record().terminate_clients) {
      abort("transactions were still open after the grace period, through pooler " + pooler);
      out_.write->record.blocked_by_clients = true;
      return;
    }
  }
  // The shutdown must finish within the current lease, which is no longer renewed.
  if (!view_->accepts_clients || require(UpgradeJob::checkpoint) == nullptr) return;
  write.record.phase = UpgradePhase::converting;
  if (rules_.u1_fence_lock) write.term = term_record(cluster());
  out_.write = std::move(write);
}

// The old directory is still intact, because this member has not started the new one.
void Upgrader::undo() {
  const Upgrade& known = view_->mark.record;
  // The commit can reappear in etcd, and a partly deleted directory must not be installed then.
  if (known.phase != UpgradePhase::aborted && (record_is_lost(*view_) || record().phase == UpgradePhase::reverted)) {
    out_.mark = view_->mark;
    out_.mark->record.phase = UpgradePhase::aborted;
  } else if (has_system(cluster(), known.new_system)) {
    run_then_mark(UpgradeJob::undo, Stage::outdated, "preparing for a clone");
  } else {
    run_then_mark(UpgradeJob::undo, Stage::none, "returning to the old version");
  }
}

void Upgrader::resolve() {
  if (record_is_lost(*view_) || view_->mark.record.phase == UpgradePhase::aborted) return undo();
  const bool gives_up = !rules_.u5_decision_first && !phase_.joined && record().undecided();
  if (record().phase == UpgradePhase::aborted || record().phase == UpgradePhase::reverted || gives_up) return undo();
  if (record().phase == UpgradePhase::converting) return convert();
  if (record().phase == UpgradePhase::reverting && self_ != record().kept) {
    out_.state = "waiting for the end of the rollback";
    return confirm_stop();
  }
  if (record().members.at(self_).step == UpgradeStep::ready) return set_stage(Stage::installing);
  // A record that was recreated from a mark may not show this member's new directory.
  out_.state = "the cluster has continued on the new version";
  if (self_ != record().kept && require(UpgradeJob::undo) == nullptr) return;
  set_stage(Stage::outdated);
  jobs_.done.erase(UpgradeJob::undo);
}

void Upgrader::convert() {
  if (phase_.etcd_replaced) return abort("etcd was restored", false);
  if (!phase_.joined) return abort(fmt::format("the agent of {} was restarted", self_));
  if (!jobs_.error.empty()) return abort(fmt::format("{}: {}", self_, jobs_.error));
  if (self_ == record().source && command_is_gone()) return abort("the command was interrupted");
  for (const auto& [name, seen] : phase_.beats) {
    if (name != self_ && view_->now > seen.second + kUpgradeSilence)
      return abort(name + " stopped responding", name != record().source);
  }
  const auto step = self_ == record().source ? work_as_source() : work_as_standby();
  if (step && !(self_ == record().source && step == UpgradeStep::ready && commit())) report(*step);
}

void Upgrader::report(UpgradeStep step) {
  UpgradeWrite write{record()};
  Upgrade::Member& own = write.record.members[self_];
  if (own.step == step && view_->now < phase_.beats[self_].second + kUpgradeBeat) return;
  if (step != UpgradeStep::pending && self_ == record().source && record().checkpoint == Lsn{}) {
    write.record.checkpoint = jobs_.done[UpgradeJob::stop].checkpoint;
    write.record.stopped_at = view_->wall;
  }
  own.step = step;
  ++own.beats;
  out_.write = std::move(write);
}

std::optional<UpgradeStep> Upgrader::work_as_source() {
  out_.state = "stopping PostgreSQL for a major upgrade";
  const UpgradeJobResult* stopped = require(UpgradeJob::stop);
  if (stopped == nullptr) return UpgradeStep::pending;
  if (!stopped->clean) {
    abort(fmt::format("PostgreSQL on {} did not shut down cleanly, which empties unlogged tables", self_));
    return std::nullopt;
  }
  out_.state = "running pg_upgrade";
  if (require(UpgradeJob::convert) == nullptr) return UpgradeStep::stopped;
  out_.state = "waiting for the replicas to be upgraded";
  return UpgradeStep::ready;
}

std::optional<UpgradeStep> Upgrader::work_as_standby() {
  out_.state = fmt::format("waiting for {} to upgrade PostgreSQL", record().source);
  const UpgradeJobResult* stopped = record().checkpoint == Lsn{} ? nullptr : require(UpgradeJob::stop_standby);
  if (stopped == nullptr) return UpgradeStep::pending;
  if (self_ == record().kept) {
    if (stopped->wal_end > record().checkpoint) return UpgradeStep::stopped;
    abort(fmt::format("{} did not receive all WAL of the primary", self_));
    return std::nullopt;
  }
  if (rules_.u3_same_checkpoint && (!stopped->clean || stopped->checkpoint != record().checkpoint))
    return UpgradeStep::diverged;
  if (record().members.at(record().source).step != UpgradeStep::ready) return UpgradeStep::stopped;
  out_.state = "building the upgraded data directory";
  return require(UpgradeJob::link) != nullptr ? UpgradeStep::ready : UpgradeStep::stopped;
}

bool Upgrader::commit() {
  model::SyncState sync{self_, 0, {}};
  const int wanted = cluster().config ? std::max(1, cluster().config->value.synchronous_node_count) : 1;
  std::string diverged;
  for (const auto& [name, member] : record().members) {
    const UpgradeStep needed = name == record().kept ? UpgradeStep::stopped : UpgradeStep::ready;
    if (member.step < needed && (rules_.u4_commit_when_ready || name == self_)) return false;
    if (name == self_ || name == record().kept || !member.can_sync) continue;
    if (member.step == UpgradeStep::diverged) {
      diverged = name;
    } else if (std::ssize(sync.standbys) < wanted) {
      sync.standbys.insert(name);
    }
  }
  if (sync.standbys.empty() && !diverged.empty()) {
    abort(diverged + " did not replay the primary's last checkpoint, so the upgraded data would be on one server only");
    return true;
  }
  if (!phase_.all_ready_at) phase_.all_ready_at = view_->now;
  if (view_->command_seen < *phase_.all_ready_at) return false;
  const model::TermRecord term{term_record(cluster()).term + 1, self_, self_, "upgrade", 1};
  UpgradeWrite write{record(), term, self_, record().new_system};
  write.record.phase = record().kept.empty() ? UpgradePhase::finished : UpgradePhase::upgraded;
  write.record.token.clear();
  if (is_synchronous(cluster())) write.sync = std::move(sync);
  out_.write = std::move(write);
  return true;
}

void Upgrader::release_clients() {
  const bool has_replica = std::ranges::any_of(record().members, [&](const auto& member) {
    return member.first != self_ && member.second.step == UpgradeStep::ready;
  });
  // In synchronous mode, G4 has the same effect.
  const bool alone = record().on_new_version() && has_replica && !view_->has_standby;
  if (!view_->accepts_clients || (alone && view_->now < phase_.since + kUpgradeSilence)) return;
  // After a failure, the command repeats the job and reports the result.
  if (record().phase == UpgradePhase::reverted && self_ == record().kept && jobs_.error.empty() &&
      require(UpgradeJob::restore_passwords) == nullptr)
    return;
  out_.write = {record()};
  out_.write->record.hold = {};
}

void Upgrader::stay_outdated() {
  const Upgrade& known = view_->mark.record;
  if (record_is_lost(*view_) || record().phase <= UpgradePhase::aborted) {
    outdated_without_record();
  } else if (record().phase == UpgradePhase::reverting) {
    roll_back();
  } else if (record().phase == UpgradePhase::reverted) {
    set_stage(Stage::none);
  } else if (record().phase == UpgradePhase::finished && self_ == record().kept && known.phase != record().phase) {
    set_stage(Stage::outdated);  // U6: a restored etcd must not resume a canceled rollback
  } else if (record().phase == UpgradePhase::finished || self_ != record().kept) {
    discard_for_clone();
  } else {
    out_.summary = fmt::format("kept on PostgreSQL {} for a rollback", known.from);
    out_.state = out_.summary + ", so redundancy is reduced until: pgdba cluster upgrade --finish";
  }
}

// A snapshot from before the upgrade has no term above the one in the mark (U6).
void Upgrader::outdated_without_record() {
  const Upgrade& known = view_->mark.record;
  const bool superseded = view_->record != nullptr && record().term > known.term;
  out_.state = fmt::format("its data predates the upgrade to PostgreSQL {}, of which etcd has no record", known.to);
  if (has_system(cluster(), known.old_system) && term_record(cluster()).term > known.term) {
    out_.mark = {Stage::none, known};
  } else if (superseded && record().on_new_version()) {
    discard_for_clone();
  } else if (has_system(cluster(), known.new_system) && !(superseded && record().open())) {
    out_.write = {known};
    Upgrade& restored = out_.write->record;
    restored.hold = {};
    restored.token.clear();
    const bool finished = superseded || known.kept.empty() || known.phase == UpgradePhase::finished;
    restored.phase = finished ? UpgradePhase::finished : UpgradePhase::upgraded;
  } else if (superseded && record().phase == UpgradePhase::reverting) {
    confirm_stop();
  } else if (view_->system.empty()) {
    out_.mark = {Stage::none, known};
  } else if (term_record(cluster()).term > known.term && !has_system(cluster(), known.new_system)) {
    out_.state += "; to clone it, empty its data directory and restart its agent";
  }
}

void Upgrader::discard_for_clone() {
  out_.state = "waiting for a primary to clone from";
  const auto& lock = cluster().leader;
  if (require(UpgradeJob::stop) == nullptr || !lock) return;
  const auto leader = cluster().members.find(lock->value);
  if (leader == cluster().members.end() || leader->second.value.role != model::Role::primary) return;
  if (leader->second.value.term < term_record(cluster()).term) return;
  // A restored etcd shows a primary that may no longer exist. Only a live one confirms its lock.
  const model::Revision beat = cluster().beat ? cluster().beat->mod : 0;
  if (!phase_.lock_beat || beat < *phase_.lock_beat) phase_.lock_beat = beat;
  if (beat <= *phase_.lock_beat) return;
  if (rules_.u7_login_before_discard && require(UpgradeJob::verify_primary) == nullptr) return;
  set_stage(Stage::discarding);
}

void Upgrader::confirm_stop() {
  if (has_stopped_for_rollback(record(), self_)) return;
  out_.write = {record()};
  out_.write->record.members[self_].beats = 1;
}

void Upgrader::roll_back() {
  out_.state = fmt::format("rolling back to PostgreSQL {}", record().from);
  const bool finished = view_->mark.stage == Stage::outdated && view_->mark.record.phase == UpgradePhase::finished;
  if (self_ == record().kept && (finished || view_->system != record().old_system)) {
    out_.write = {record()};
    out_.write->record.phase = UpgradePhase::finished;
    out_.write->record.error = finished
                                   ? "the rollback was canceled because the upgrade had already been finished"
                                   : fmt::format("the rollback was canceled because {} has lost the old data", self_);
    return;
  }
  if (require(UpgradeJob::stop) == nullptr) return;
  if (self_ != record().kept || !has_stopped_for_rollback(record(), self_)) return confirm_stop();
  if (view_->mark.stage == Stage::outdated) return commit_rollback();
  // Other members may have newer data by now.
  out_.state =
      "etcd was restored to the middle of a completed rollback; delete the cluster's keys, then run: pgdba cluster "
      "recover";
}

void Upgrader::commit_rollback() {
  // Until the commit, the operator can still return to the new version.
  if (rules_.u6_rehearse_rollback && require(UpgradeJob::rehearse) == nullptr) return;
  const model::TermRecord last = term_record(cluster());
  if (!last_primary_expires(record(), cluster())) {
    phase_.all_ready_at.reset();
  } else if (!phase_.all_ready_at) {
    phase_.all_ready_at = view_->now;
  }
  const bool expired = phase_.all_ready_at && view_->now > *phase_.all_ready_at + 2 * view_->ttl;
  if (rules_.u7_stop_before_rollback && !has_stopped_for_rollback(record(), last.leader) && !expired) {
    out_.state += fmt::format(": waiting for {} to stop", last.leader);
    return;
  }
  // The agent fills in the timeline of its data.
  const model::TermRecord term{last.term + 1, self_, last.leader, "rollback", 0};
  UpgradeWrite write{record(), term, self_, record().old_system};
  write.record.phase = UpgradePhase::reverted;
  if (is_synchronous(cluster())) write.sync = model::SyncState{self_, 0, {}};
  out_.write = std::move(write);
}

}  // namespace pgdba::ha
