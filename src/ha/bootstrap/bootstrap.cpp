#include "ha/bootstrap/bootstrap.h"

#include <fmt/format.h>

#include <string>

#include "ha/election/acquisition.h"
#include "ha/election/eligibility.h"
#include "ha/etcd/disk_record.h"
#include "ha/lock/leader_lock.h"
#include "ha/member/local_server.h"
#include "ha/standby_cluster/remote_primary.h"
#include "ha/step/keys.h"
#include "ha/step/postgres.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::DataDir;
using model::Key;
using model::KeyKind;

bool Bootstrap::has_claim(const Step& step) const {
  return step.keys().initialize && claim_lease_ != 0 && step.keys().initialize->lease == claim_lease_;
}

bool Bootstrap::others_may_have_data(Step& step) const {
  if (!step.rules.d1_data_before_initdb) return false;
  if (!step.keys().data.empty()) {
    const std::string& name = step.keys().data.begin()->first;
    step.say(
        name == step.self.name
            ? "this data directory previously held data: waiting to confirm that it is empty"
            : fmt::format(
                  "{} has data: waiting for a leader to clone from; if none is elected, run: pgdba cluster recover",
                  name));
    return true;
  }
  if (!disk_.record()) return false;
  for (const std::string& name : disk_.record()->members) {
    if (name == step.self.name || step.keys().members.contains(name)) continue;
    step.say(
        "this member belonged to a cluster whose data may still be on {}: waiting for that member; if it is "
        "permanently lost, delete cluster.json next to this data directory and restart this agent",
        name);
    return true;
  }
  return false;
}

// The claim has a lease, so that another member can begin if this one dies.
void Bootstrap::claim(Step& step) {
  if (!step.self.may_bootstrap || !step.self.tags.may_lead()) {
    step.say("waiting for another member to bootstrap");
    if (step.self.may_bootstrap) step.say_more(": the tags of this member forbid it to lead");
    return;
  }
  if (eligibility_.promotion_barred(step)) return step.say(eligibility_.why_barred(step));
  if (others_may_have_data(step)) return unclaimed_since_.reset();
  if (!unclaimed_since_) unclaimed_since_ = step.now;
  if (step.waits_until(*unclaimed_since_ + step.self.bootstrap_delay))
    return step.say("deferring the bootstrap to another member");
  step.say("trying to bootstrap a new cluster");
  if (lock_.id() == 0) return;
  claim_lease_ = lock_.id();
  Txn txn{{absent(KeyKind::initialize)}, {put(KeyKind::initialize, std::string(), lock_.id())}, {}};
  if (step.rules.d1_data_before_initdb) txn.compares.push_back(none_of(KeyKind::data));
  step.emit(std::move(txn), step.state());
}

void Bootstrap::proceed(Step& step) {
  step.observe(100ms);
  if (!step.dcs_ready()) return;
  if (!step.keys().initialize) return claim(step);
  unclaimed_since_.reset();
  if (!has_claim(step)) return step.say("waiting for leader to bootstrap");
  if (others_may_have_data(step)) {  // what initdb has created meanwhile is replaced by a clone
    step.emit(Txn{{unchanged(KeyKind::initialize, step.keys().initialize)}, {}, {key_of(KeyKind::initialize)}},
              "another member has data: not creating a new cluster");
    return;
  }
  step.say("bootstrapping a new cluster");
  if (step.of_remote_primary()) return remote_.copy(step, "creating a standby cluster", true);
  if (!step.local_ready()) return;
  // The unused result of an earlier attempt is good enough.
  if (step.pg().data != DataDir::present) return void(step.emit(InitDb{}, "won the bootstrap race"));
  if (!step.present()) return;
  Txn txn{{unchanged(KeyKind::initialize, step.keys().initialize), absent(KeyKind::leader)}, {}, {}};
  if (step.rules.d1_data_before_initdb) txn.compares.push_back(none_of(KeyKind::data));
  create_cluster_keys(step, txn, std::to_string(step.pg().control->system_id));
  acquisition_.acquire(step, std::move(txn), {"bootstrap", "initialized a new cluster", step.pg().control->timeline});
}

void Bootstrap::abandon(Step& step) const {
  step.say("the bootstrap failed and was abandoned: {}", step.pg().bootstrap_failed);
  step.observe(50ms);
  if (!step.stopped()) return stop_now(step, "the bootstrap failed");
  if (!step.pg().all_dead || !step.local_ready() || !step.dcs_ready()) return;
  const model::ClusterView& keys = step.keys();
  const bool claimed = step.no_cluster() && has_claim(step);
  const bool created = !step.no_cluster() &&
                       (step.term_began_by("bootstrap") || (step.pg().control && !step.of_another_cluster())) &&
                       step.term_is_ours() && (!keys.leader || step.leader_name() == step.self.name);
  if (!claimed && !created) {
    // One failed reading of pg_control must not leave keys that prevent a new attempt.
    if (keys.initialize && !step.pg().control && step.waits_until(server_.stopped_since() + waits::kRetry)) return;
    return step.exit(1, step.state());
  }
  Txn txn;
  txn.compares = {unchanged(KeyKind::initialize, keys.initialize), unchanged(KeyKind::term, keys.term),
                  unchanged(KeyKind::leader, keys.leader)};
  txn.deletes = {key_of(KeyKind::initialize)};
  if (keys.data.contains(step.self.name)) txn.deletes.push_back(Key{KeyKind::data, step.self.name});
  if (created) {
    for (const auto& [timeline, record] : keys.timelines) txn.deletes.push_back(timeline_key(timeline));
    if (keys.sync) txn.deletes.push_back(key_of(KeyKind::sync));
    if (keys.status) txn.deletes.push_back(key_of(KeyKind::status));
    txn.deletes.push_back(key_of(KeyKind::starts));
    if (keys.leader) txn.deletes.push_back(key_of(KeyKind::leader));
    // A configuration that the operator has written stays.
    if (keys.config && keys.config->mod == keys.initialize->mod) txn.deletes.push_back(key_of(KeyKind::config));
  }
  step.emit(std::move(txn), "removing the cluster's keys after a failed bootstrap",
            created ? TxnFor::release : TxnFor::other);
}

}  // namespace pgdba::ha
