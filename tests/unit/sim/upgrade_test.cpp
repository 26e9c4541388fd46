#include <gtest/gtest.h>

#include "sim/upgrade/run.h"

namespace pgdba::sim::upgrade {
namespace {

TEST(SimulatedUpgrade, IsSafeAndEnds) {
  std::map<std::string, uint64_t> counts;
  for (uint64_t seed = 1; seed <= 500; ++seed) {
    Report report = run(seed);
    ASSERT_EQ(report.violation, "") << "pgdba-sim --upgrade --seed " << seed;
    counts.merge(report.counts);
  }
  for (const char* event : {"phase aborted", "phase finished", "phase reverted", "fault: disk loss",
                            "fault: etcd wiped", "fault: etcd restored", "fault: old programs removed"})
    EXPECT_TRUE(counts.contains(event)) << event;
}

TEST(SimulatedUpgrade, AMemberThatMissesTheNextUpgradeDeletesItsOldDirectory) {
  EXPECT_EQ(run(97184).violation, "");
}

TEST(SimulatedUpgrade, IsDeterministic) {
  EXPECT_EQ(run(7, {}, true).trace, run(7, {}, true).trace);
}

TEST(SimulatedUpgrade, DetectsEveryMutation) {
  constexpr uint64_t kSeeds = 20000;
  for (const Rule& rule : kRules) {
    ha::UpgradeRules rules;
    rules.*rule.flag = false;
    uint64_t seed = 1;
    while (seed <= kSeeds && run(seed, rules).violation.empty()) ++seed;
    EXPECT_LE(seed, kSeeds) << rule.name;
    EXPECT_EQ(run(seed).violation, "") << rule.name;
  }
}

// Permanent failures, which the simulation lacks because all of its faults end.
class UpgradeRollback : public testing::Test {
 protected:
  using Stage = model::UpgradeMark::Stage;

  UpgradeRollback() {
    cluster.config.emplace();
    cluster.term.emplace().value.leader = "a";
    record.id = "id";
    record.kept = "c";
    record.old_system = "old";
    record.members = {{"a", {}}, {"b", {}}, {"c", {}}};
    record = ha::Upgrader::request_rollback(record, cluster).record;
  }

  // Runs one member alone for a minute, in which only a stop and a rehearsal succeed. Returns whether the rollback is
  // committed.
  bool run_member(const std::string& name, Stage stage) {
    ha::Upgrader upgrader(name);
    ha::UpgradeView view;
    view.cluster = &cluster;
    view.record = &record;
    view.mark = {stage, record};
    view.system = "old";
    view.ttl = 10s;
    for (; view.now < BootTime{} + 60s; view.now += 1s) {
      const ha::UpgradeDecision decision = upgrader.step(view);
      if (decision.job == ha::UpgradeJob::stop || decision.job == ha::UpgradeJob::rehearse)
        upgrader.job_ended({}, view.now);
      if (decision.write) record = decision.write->record;
    }
    return record.phase == model::Upgrade::Phase::reverted;
  }

  model::ClusterView cluster;
  model::Upgrade record;
};

TEST_F(UpgradeRollback, SucceedsWhenAllUpgradedMembersAreDown) {
  EXPECT_TRUE(run_member("c", Stage::outdated));
}

TEST_F(UpgradeRollback, WaitsForReplicasThatCanGrantALease) {
  cluster.term->value.failure_timeout = 1s;
  EXPECT_FALSE(run_member("c", Stage::outdated));
  run_member("b", Stage::installing);
  EXPECT_TRUE(run_member("c", Stage::outdated));
}

TEST_F(UpgradeRollback, WaitsForAPausedPrimary) {
  cluster.config->value.pause = true;
  run_member("b", Stage::none);
  EXPECT_FALSE(run_member("c", Stage::outdated));
  run_member("a", Stage::installed);
  EXPECT_TRUE(run_member("c", Stage::outdated));
}

TEST_F(UpgradeRollback, IsCanceledAgainAfterARestoreOfEtcd) {
  using Phase = model::Upgrade::Phase;
  ha::UpgradeView view;
  view.cluster = &cluster;
  view.record = &record;
  view.mark = {Stage::outdated, record};
  view.system = "old";
  record.phase = Phase::finished;
  view.mark = ha::Upgrader("c").step(view).mark.value_or(view.mark);
  record.phase = Phase::reverting;
  const auto write = ha::Upgrader("c").step(view).write;
  EXPECT_TRUE(write && write->record.phase == Phase::finished);
}

}  // namespace
}  // namespace pgdba::sim::upgrade
