#include "ha/bootstrap/adoption.h"

#include <algorithm>

#include "ha/bootstrap/external_server.h"
#include "ha/election/acquisition.h"
#include "ha/election/eligibility.h"
#include "ha/etcd/disk_record.h"
#include "ha/member/local_server.h"
#include "ha/step/keys.h"
#include "ha/step/postgres.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::DataDir;
using model::KeyKind;
using model::PgProcess;

bool refuses_restored_backup(Step& step) {
  if (!step.stopped() || !step.pg().newcomer.recovery_asked || !step.present() || step.of_another_cluster())
    return false;
  step.say(
      "the data directory contains a backup with recovery.signal, but its cluster still exists in etcd: stop all "
      "agents, delete the cluster's keys (etcdctl del --prefix NAMESPACE/SCOPE/), and start this agent first");
  return true;
}

bool Adoption::applies(const Step& step) const {
  const model::Newcomer& found = step.pg().newcomer;
  if (!found.unclaimed || step.pg().pristine || step.pg().data != DataDir::present) return false;
  const auto& record = disk_.record();
  if (record && !found.restored && (!step.pg().control || record->system_id == step.pg().control->system_id))
    return false;
  return std::ranges::none_of(step.keys().data, [&](const auto& each) {
    return each.first != step.self.name && !each.second.value.members.empty();
  });
}

constexpr const char* kFinishingRecovery = "finishing the recovery of the backup in this data directory";
constexpr const char* kFromExistingData = "creating a new cluster from the existing data";

void Adoption::proceed(Step& step) {
  const model::Newcomer& found = step.pg().newcomer;
  step.observe(100ms);
  for (const Completion& done : step.view.completed) {
    if (done.id != external_.last_recovery() || done.outcome != Completion::Outcome::failed) continue;
    retry_at_ = step.now + waits::kRetryLater;
    problem_ = done.text;
  }
  if (found.standby || (found.started_elsewhere && step.is_standby())) {
    return step.say(
        step.stopped()
            ? "this data directory belongs to a standby, and its primary may have newer data: start the agent on the "
              "primary first. To make this member the leader instead, remove standby.signal from the data directory"
            : "this server is a standby, and its primary may have newer data: start the agent on the primary first. To "
              "make this member the leader instead, stop the primary and run SELECT pg_promote() here");
  }
  if (!step.self.tags.may_lead())
    return step.say(
        "this member has data but cannot be promoted (nofailover): remove the tag until the cluster has been created");
  if (!found.obstacle.empty()) return step.say(found.obstacle);
  if (eligibility_.promotion_barred(step)) return step.say(eligibility_.why_barred(step));
  if (!step.present() || !step.local_ready() || !step.dcs_ready())
    return step.say(step.under_way<FinishRecovery>() ? kFinishingRecovery : kFromExistingData);
  if (!found.started_elsewhere) return adopt_data(step);
  if (!step.running()) return step.say("waiting for the running server to respond to the agent");
  if (!external_.attach_guardian(step))
    lead(step, step.answers().timeline, "creating a new cluster from the running server");
}

void Adoption::adopt_data(Step& step) {
  if (!step.stopped()) {  // a previous agent has begun it
    step.say("stopping an abandoned recovery");
    if (step.pg().process == PgProcess::running) stop_fast(step, step.state());
    return;
  }
  if (!step.pg().all_dead) return step.say("waiting for all processes of the previous postmaster to exit");
  if (step.pg().newcomer.to_recover) {
    if (step.waits_until(retry_at_)) return step.say(problem_);
    step.say(kFinishingRecovery);
    return external_.finish_recovery(step);
  }
  if (!step.pg().wal_end) return server_.measure_wal(step, "determining the timeline of the existing data");
  lead(step, step.pg().wal_end->timeline, kFromExistingData);
}

// This also overtakes a member that is running initdb, whose own transaction compares `initialize`.
void Adoption::lead(Step& step, uint32_t timeline, const std::string& why) {
  step.say(why);
  Txn txn{{unchanged(KeyKind::initialize, step.keys().initialize), absent(KeyKind::leader)}, {}, {}};
  create_cluster_keys(step, txn, std::to_string(step.pg().control->system_id));
  acquisition_.acquire(step, std::move(txn), {"bootstrap", why, timeline});
}

}  // namespace pgdba::ha
