// The input and the output of steps, made by hand, for tests that call a single part of the core.
#pragma once

#include <algorithm>
#include <deque>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "base/lsn.h"
#include "base/time.h"
#include "ha/action.h"
#include "ha/election/acquisition.h"
#include "ha/etcd/disk_record.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/lock/failsafe_consent.h"
#include "ha/lock/leader_lock.h"
#include "ha/patroni/mixed_cluster.h"
#include "ha/rules.h"
#include "ha/settings.h"
#include "ha/step/action_queue.h"
#include "ha/step/step.h"
#include "ha/view.h"
#include "model/cluster.h"
#include "model/config.h"
#include "model/key.h"
#include "model/local.h"

namespace pgdba::ha::parts_test {

using model::KeyKind;
using Outcome = Completion::Outcome;

// One member of a cluster with ttl 3 s, in which "a" leads term 1 with the voters "b" and "c". All WAL ends at 1000.
// Actions have no effect on the view unless the test applies it.
class Scene {
 public:
  explicit Scene(const std::string& name) {
    self.name = name;
    self.run_id = "run";
    background.budgets = budgets_for(3s);
    view.cluster = &keys;
    view.now = BootTime{1h};
    make_keys();
    make_server();
  }
  Scene(const Scene&) = delete;
  Scene& operator=(const Scene&) = delete;

  // Begins a step with an empty decision, and with keys and an observation that are current.
  Step& step(Duration elapsed = 20ms) {
    for (Action& action : decision_.actions) pending_.push_back(std::move(action));
    decision_ = {};
    view.now += elapsed;
    pg.measured_at = keys.as_of = view.now;
    background.config = config();
    step_.emplace(self, rules, view, background, queue_, decision_);
    step_->note_term(step_->current_term());
    return *step_;
  }
  Step& step_at(BootTime at) { return step(at - view.now); }
  Step& same_step() { return *step_; }

  // The first action of that kind in the current step.
  template <class A>
  [[nodiscard]] std::optional<A> emitted() const {
    for (const Action& action : decision_.actions) {
      if (const auto* found = std::get_if<A>(&action.body)) return *found;
    }
    return std::nullopt;
  }
  // The value that the current step's transaction writes to that key.
  template <class T>
  [[nodiscard]] std::optional<T> written(KeyKind kind, const std::string& name = {}) const {
    for (const Write& write : emitted<Txn>().value_or(Txn{}).puts) {
      if (write.key == model::Key{kind, name}) return std::get<T>(std::get<Value>(write.value));
    }
    return std::nullopt;
  }
  // The revision that the current step's transaction requires of that key; 0 if the key must be absent.
  [[nodiscard]] std::optional<model::Revision> compared(KeyKind kind, const std::string& name = {}) const {
    for (const Compare& compare : emitted<Txn>().value_or(Txn{}).compares) {
      if (compare.key == model::Key{kind, name}) return compare.value;
    }
    return std::nullopt;
  }

  // Begins a step in which the oldest pending action of one of these kinds completes. Throws if there is none.
  template <class... A>
  Finished finish(Outcome outcome = Outcome::done) {
    step();
    Completion& done = completions_.emplace_back();
    const auto found = std::ranges::find_if(
        pending_, [](const Action& each) { return (std::holds_alternative<A>(each.body) || ...); });
    if (found != pending_.end()) {
      done.id = found->id;
      pending_.erase(found);
    }
    done.outcome = outcome;
    done.succeeded = outcome == Outcome::done;
    done.sent_at = done.answered_at = view.now;
    done.revision = done.succeeded ? ++keys.revision : 0;
    done.lease = 8;
    done.ttl = 3s;
    return queue_.finish(done, view.now).value();
  }
  // For the parts whose completed() also takes the step.
  template <class A, class Part>
  void finish_for(Part& part, Outcome outcome = Outcome::done) {
    const Finished finished = finish<A>(outcome);
    part.completed(same_step(), finished);
  }

  void apply_config() {
    pg.on_disk = finish<ApplyConfig>().as<ApplyConfig>()->config;
    if (pg.answers) pg.loaded = pg.on_disk;
  }
  void stop_server() {
    pg.process = model::PgProcess::stopped;
    pg.all_dead = true;
    pg.answers.reset();
    pg.loaded.reset();
  }
  // For "a": the lock is confirmed for two more seconds.
  void hold(LeaderLock& lock) {
    view.guardian_page = {true, view.now + 2s, 9, 50, 1};
    lock.inherit(step(0s));
  }
  // An acquisition needs a lease that has just been renewed (W14).
  void renew(LeaderLock& lock) {
    lock.renew(step());
    const Finished finished = finish<GrantLease, KeepAlive>();
    lock.note_result(same_step(), finished);
  }
  model::DynamicConfig& config() { return keys.config->value; }
  model::Member& member(const std::string& name) { return keys.members.at(name).value; }
  // Replaces that member's response to a probe with one that was requested now.
  Peer& probed(const std::string& name) {
    Peer& peer = view.peers[name] = {};
    peer.asked_at = peer.answered_at = view.now;
    return peer;
  }
  // The response of a primary of this cluster to a query that was sent now.
  [[nodiscard]] UpstreamHistory history_of(const std::string& from) const {
    UpstreamHistory history;
    history.from = from;
    history.asked_at = view.now;
    history.system_id = 7;
    history.timeline = 1;
    history.flush_lsn = Lsn{1000};
    history.in_recovery = false;
    return history;
  }

  Self self{};
  Rules rules{};
  model::ClusterView keys{};
  View view{};
  model::LocalPg& pg = view.pg;
  Background background{};

 private:
  void make_keys() {
    keys.revision = 100;
    keys.cluster_id = keys.raft_term = 1;
    keys.initialize = {"7", 1, 1, 0};
    keys.config = {model::DynamicConfig{}, 2, 2, 0};
    config().timings = {3s, 1s, 1s};
    config().synchronous_mode = model::SyncMode::quorum;
    keys.leader = {"a", 50, 50, 9};
    keys.sync = {model::SyncState{"a", 1, {"b", "c"}}, 51, 51, 0};
    keys.term = {model::TermRecord{1, "a", "", "bootstrap", 1}, 50, 50, 0};
    keys.timelines[1] = {model::TimelineRecord{1, "a", "n", 0, {}}, 50, 50, 0};
    for (const std::string name : {"a", "b", "c"}) {
      model::Member each;
      each.conn_url = "postgres://" + name + ":1/postgres";
      each.pgdba_version = "0.1.0";
      each.state = model::PgState::running;
      each.role = name == "a" ? model::Role::primary : model::Role::replica;
      each.ready_term = name == "a" ? 1 : 0;
      each.timeline = 1;
      keys.members[name] = {each, 60, 60, 9};
    }
  }

  void make_server() {
    const bool leads = self.name == "a";
    pg.data = model::DataDir::present;
    pg.control = model::ControlFile{7, model::ControlState::in_production, 1, Lsn{100}, true};
    pg.timeline_nonces[1] = "n";
    pg.process = model::PgProcess::running;
    pg.guardian_alive = pg.standby_signal = true;
    pg.all_dead = pg.on_disk.gate_closed = false;
    pg.on_disk.upstream = leads ? model::PgConfig::Upstream::none : model::PgConfig::Upstream::member;
    model::PgAnswers& answers = pg.answers.emplace();
    answers.timeline = 1;
    answers.flush_lsn = Lsn{1000};
    answers.in_recovery = !leads;
    answers.wal_exhausted = true;
    if (leads) {
      pg.on_disk.term = 1;
      pg.on_disk.sync_names = {model::SyncNames::Kind::any, 1, {"b", "c"}};
      answers.insert_lsn = Lsn{1000};
      for (const char* name : {"b", "c"}) {
        model::ReplicationRow& row = answers.replication.emplace_back();
        row.application_name = name;
        row.state = "streaming";
        row.sync_priority = 1;
        row.flush = Lsn{1000};
      }
    } else {
      answers.streaming_from = pg.on_disk.upstream_member = "a";
    }
    pg.loaded = pg.on_disk;
  }

  ActionQueue queue_{};
  Decision decision_{};
  std::optional<Step> step_{};
  std::vector<Action> pending_{};
  std::deque<Completion> completions_{};  // each Finished refers to one
};

inline model::ClusterRecord scene_record() {
  return {7, 1, "a", {"a", "b", "c"}, {}};
}

// A scene with Acquisition and its dependencies, for the parts that take the lock.
struct Contender : Scene {
  explicit Contender(const std::string& name, std::optional<model::ClusterRecord> record = scene_record())
      : Scene(name), disk(std::move(record)) {}

  EtcdTracker etcd{};
  DiskRecord disk;
  MixedCluster mixed{etcd};
  LeaderLock lock{rules};
  FailsafeConsent consent{Duration{}};
  Acquisition acquisition{etcd, disk, mixed, lock, consent};
};

}  // namespace pgdba::ha::parts_test
