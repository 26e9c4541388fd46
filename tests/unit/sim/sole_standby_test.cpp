// When the primary of two data servers begins to commit alone, in simulated time.
#include "unit/sim/timed_cluster.h"

namespace pgdba::sim {
namespace {

TEST(SoleStandby, IsNotAwaitedWhenSilent) {
  TimedCluster cluster;
  cluster.silence(1);
  EXPECT_FALSE(cluster.commits_alone_within(0, 3s));
  EXPECT_TRUE(cluster.commits_alone_within(0, 1s));
  cluster.world().network.heal();
  cluster.world().run_until(cluster.world().events.now() + 15s);
  EXPECT_TRUE(cluster.world().settled());
}

TEST(SoleStandby, ASilentFormerPrimaryIsNotAwaited) {
  TimedCluster cluster;
  cluster.silence(0);
  EXPECT_TRUE(cluster.commits_alone_within(1, 5500ms));
}

TEST(SoleStandby, TakesOverAfterACutBetweenTheServers) {
  TimedCluster cluster;
  cluster.cut(0, 1);
  EXPECT_TRUE(cluster.commits_alone_within(1, 5500ms));
}

TEST(SoleStandby, KeepsTheLockAlthoughItClearsTheTimeoutLate) {
  for (const Duration delay : {700ms, 3000ms}) {
    TimedCluster cluster;
    Network& network = cluster.world().network;
    const model::Term next = cluster.term() + 1;
    cluster.cut(0, 1);
    ASSERT_TRUE(cluster.within(5s, [&] { return cluster.term() == next; }));
    cluster.wait(1s);
    network.cut(1, network.etcd());
    cluster.wait(delay);
    network.join(1, network.etcd());
    EXPECT_TRUE(cluster.commits_alone_within(1, 5s));
    EXPECT_EQ(cluster.term(), next);
  }
}

TEST(SoleStandby, RejectedConnectionsCauseOneFailover) {
  for (const Duration timeout : {0ms, 1500ms}) {
    TimedCluster cluster([&](Plan& plan) { plan.failure_timeout = timeout; });
    const model::Term next = cluster.term() + 1;
    cluster.reject_all();
    EXPECT_TRUE(cluster.commits_alone_within(1, 15s));
    cluster.wait(40s);
    EXPECT_EQ(cluster.term(), next);
  }
}

TEST(SoleStandby, IsReplacedIfItRejectsConnectionsAfterACrashOfThePrimary) {
  for (const Duration timeout : {0ms, 1500ms}) {
    TimedCluster cluster([&](Plan& plan) { plan.failure_timeout = timeout; });
    const model::Term term = cluster.term();
    cluster.world().node(0).pg.kill_postmaster();
    cluster.reject_all();
    EXPECT_TRUE(cluster.commits_alone_within(0, 15s));
    EXPECT_EQ(cluster.term(), term + 2);
  }
}

TEST(SoleStandby, KeepsTheLockInStrictModeWhenTheLinkIsRepaired) {
  for (Duration outage = 8s; outage < 8250ms; outage += 50ms) {
    TimedCluster cluster([](Plan& plan) { plan.strict = true; });
    const model::Term next = cluster.term() + 1;
    cluster.reject_all();
    cluster.wait(outage);
    cluster.world().network.heal();
    cluster.wait(15s);
    EXPECT_TRUE(cluster.world().settled());
    EXPECT_EQ(cluster.term(), next);
  }
}

TEST(SoleStandby, IsReplacedWhenItFailsWithoutHavingBeenReached) {
  TimedCluster cluster;
  cluster.reject_all();
  cluster.wait(2s);
  ASSERT_EQ(cluster.world().leader(), 1);
  cluster.world().node(1).power_off();
  EXPECT_TRUE(cluster.commits_alone_within(0, 25s));
}

TEST(SoleStandby, TakesOverFirstWithALongerFailureTimeout) {
  TimedCluster cluster([](Plan& plan) { plan.failure_timeout = 4s; });
  cluster.cut(0, 1);
  EXPECT_TRUE(cluster.commits_alone_within(1, 15s));
}

TEST(SoleStandby, TakesOverFirstAlthoughItsAgentHasJustStarted) {
  TimedCluster cluster;
  cluster.world().node(1).kill_agent(10ms);
  EXPECT_FALSE(cluster.commits_alone_within(0, 500ms));
  cluster.cut(0, 1);
  EXPECT_TRUE(cluster.commits_alone_within(1, 10s));
}

TEST(SoleStandby, IsAwaitedDuringAShortInterruption) {
  TimedCluster cluster;
  cluster.silence(1);
  EXPECT_FALSE(cluster.commits_alone_within(0, 2500ms));
  cluster.world().network.heal();
  EXPECT_FALSE(cluster.commits_alone_within(0, 15s));
}

TEST(SoleStandby, IsAwaitedWhileItsAgentOrItsPostgresAnswers) {
  TimedCluster cluster;
  cluster.world().node(1).kill_agent(8s);
  EXPECT_FALSE(cluster.commits_alone_within(0, 15s));
  for (int i = 0; i < 80; ++i) {
    if (cluster.world().node(1).pg.postmaster()) cluster.world().node(1).pg.kill_postmaster();
    ASSERT_FALSE(cluster.commits_alone_within(0, 80ms));
  }
}

TEST(SoleStandby, IsAwaitedForTtlUnderOtherSettings) {
  const std::function<void(Plan&)> changes[] = {[](Plan& plan) { plan.sole_standby_timeout = {}; },
                                                [](Plan& plan) { plan.failure_timeout = {}; },
                                                [](Plan& plan) { plan.strict = true; }};
  for (const auto& change : changes) {
    TimedCluster cluster(change);
    cluster.silence(1);
    EXPECT_FALSE(cluster.commits_alone_within(0, 9s));
  }
}

TEST(SoleStandby, IsAwaitedForTtlIfAThirdMemberIsDown) {
  TimedCluster cluster([](Plan& plan) { plan.members = 3; });
  cluster.world().node(2).power_off();
  EXPECT_FALSE(cluster.commits_alone_within(0, 40s));
  cluster.silence(1);
  EXPECT_FALSE(cluster.commits_alone_within(0, 9s));
}

}  // namespace
}  // namespace pgdba::sim
