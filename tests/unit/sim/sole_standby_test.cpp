// When the primary of two data servers begins to commit alone, in simulated time.
#include "unit/sim/story.h"

namespace pgdba::sim {
namespace {

class TwoServers {
 public:
  explicit TwoServers(const std::function<void(Plan&)>& change = [](Plan&) {})
      : story_([&](Plan& plan) {
          plan.members = 2;
          plan.ttl = 10s;
          plan.failure_timeout = 1500ms;
          plan.sole_standby_timeout = 3s;
          plan.writers = plan.direct_writers = 1;
          change(plan);
          plan.tags.assign(static_cast<size_t>(plan.members), {});
        }) {
    story_.run("wait 31s");  // the first election starts a backoff of 3 * ttl
  }
  TwoServers(const TwoServers&) = delete;
  TwoServers& operator=(const TwoServers&) = delete;
  ~TwoServers() { EXPECT_EQ(world().checkers.violation().value_or(Violation{}).text, ""); }

  World& world() { return story_.world(); }
  model::Term term() { return world().etcd.state().term.value().value.term; }
  void wait(Duration time) { world().run_until(world().events.now() + time); }
  void cut(int one, int other) {
    world().network.cut(one, other);
    world().network.cut(other, one);
  }
  void reject(int from, int to) {
    world().network.cut(from, to);
    world().network.reject(from, to);
    world().node(from).pg.reset_connections(to);
  }
  void reject_all() {
    for (int from = 0; from < world().plan.members; ++from) {
      for (int to = 0; to < world().plan.members; ++to) {
        if (from != to) reject(from, to);
      }
    }
  }
  void silence(int member) {
    cut(member, 1 - member);
    cut(member, world().network.etcd());
  }
  bool within(Duration time, const std::function<bool()>& condition) {
    for (const Time end = world().events.now() + time; world().events.now() < end;) {
      world().run_until(world().events.now() + 20ms);
      if (condition()) return true;
    }
    return false;
  }
  // Whether this member begins to commit without a standby within the time.
  bool commits_alone_within(int member, Duration time) {
    return within(time, [&] {
      const auto& sync = world().etcd.state().sync;
      return sync && sync->value.leader == world().name(member) && sync->value.standbys.empty();
    });
  }

 private:
  Story story_;
};

TEST(SoleStandby, IsNotAwaitedWhenSilent) {
  TwoServers cluster;
  cluster.silence(1);
  EXPECT_FALSE(cluster.commits_alone_within(0, 3s));
  EXPECT_TRUE(cluster.commits_alone_within(0, 1s));
  cluster.world().network.heal();
  cluster.world().run_until(cluster.world().events.now() + 15s);
  EXPECT_TRUE(cluster.world().settled());
}

TEST(SoleStandby, ASilentFormerPrimaryIsNotAwaited) {
  TwoServers cluster;
  cluster.silence(0);
  EXPECT_TRUE(cluster.commits_alone_within(1, 5500ms));
}

TEST(SoleStandby, TakesOverAfterACutBetweenTheServers) {
  TwoServers cluster;
  cluster.cut(0, 1);
  EXPECT_TRUE(cluster.commits_alone_within(1, 5500ms));
}

TEST(SoleStandby, KeepsTheLockAlthoughItClearsTheTimeoutLate) {
  for (const Duration delay : {700ms, 3000ms}) {
    TwoServers cluster;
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
    TwoServers cluster([&](Plan& plan) { plan.failure_timeout = timeout; });
    const model::Term next = cluster.term() + 1;
    cluster.reject_all();
    EXPECT_TRUE(cluster.commits_alone_within(1, 15s));
    cluster.wait(40s);
    EXPECT_EQ(cluster.term(), next);
  }
}

TEST(SoleStandby, RejectedConnectionsAmongMoreMembersCauseAtMostFourFailovers) {
  for (const int members : {3, 5}) {
    for (const int count : {1, 2}) {
      TwoServers cluster([&](Plan& plan) {
        plan.members = members;
        plan.node_count = count;
      });
      const model::Term term = cluster.term();
      cluster.reject_all();
      cluster.wait(40s);
      EXPECT_LE(cluster.term(), term + 4) << members << " members, " << count << " synchronous";
    }
  }
}

TEST(SoleStandby, TheLimitOnFailoversOutlastsTheFirstOfThem) {
  TwoServers cluster([](Plan& plan) { plan.members = 3; });
  const model::Term term = cluster.term();
  cluster.reject_all();
  ASSERT_TRUE(cluster.within(2s, [&] { return cluster.term() > term; }));
  cluster.world().network.heal();
  cluster.wait(24s);
  cluster.reject_all();
  cluster.wait(20s);
  EXPECT_EQ(cluster.term(), term + 4);
}

TEST(SoleStandby, IsReplacedIfItRejectsConnectionsAfterACrashOfThePrimary) {
  for (const Duration timeout : {0ms, 1500ms}) {
    TwoServers cluster([&](Plan& plan) { plan.failure_timeout = timeout; });
    const model::Term term = cluster.term();
    cluster.world().node(0).pg.kill_postmaster();
    cluster.reject_all();
    EXPECT_TRUE(cluster.commits_alone_within(0, 15s));
    EXPECT_EQ(cluster.term(), term + 2);
  }
}

TEST(SoleStandby, AFormerPrimaryAndAThirdMemberReplaceAnUnreachableSuccessor) {
  TwoServers cluster([](Plan& plan) { plan.members = 3; });
  const model::Term term = cluster.term();
  cluster.reject_all();
  ASSERT_TRUE(cluster.within(2s, [&] { return cluster.term() > term; }));
  const int third = cluster.world().etcd.state().term.value().value.leader == "b" ? 2 : 1;
  for (const auto& [from, to] : {std::pair(0, third), std::pair(third, 0)}) {
    cluster.world().network.join(from, to);
    cluster.world().network.accept(from, to);
  }
  cluster.wait(5s);
  EXPECT_EQ(cluster.term(), term + 2);
}

TEST(SoleStandby, KeepsTheLockInStrictModeWhenTheLinkIsRepaired) {
  for (Duration outage = 8s; outage < 8250ms; outage += 50ms) {
    TwoServers cluster([](Plan& plan) { plan.strict = true; });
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
  TwoServers cluster;
  cluster.reject_all();
  cluster.wait(2s);
  ASSERT_EQ(cluster.world().leader(), 1);
  cluster.world().node(1).power_off();
  EXPECT_TRUE(cluster.commits_alone_within(0, 25s));
}

TEST(SoleStandby, TakesOverFirstWithALongerFailureTimeout) {
  TwoServers cluster([](Plan& plan) { plan.failure_timeout = 4s; });
  cluster.cut(0, 1);
  EXPECT_TRUE(cluster.commits_alone_within(1, 15s));
}

TEST(SoleStandby, TakesOverFirstAlthoughItsAgentHasJustStarted) {
  TwoServers cluster;
  cluster.world().node(1).kill_agent(10ms);
  EXPECT_FALSE(cluster.commits_alone_within(0, 500ms));
  cluster.cut(0, 1);
  EXPECT_TRUE(cluster.commits_alone_within(1, 10s));
}

TEST(SoleStandby, IsAwaitedDuringAShortInterruption) {
  TwoServers cluster;
  cluster.silence(1);
  EXPECT_FALSE(cluster.commits_alone_within(0, 2500ms));
  cluster.world().network.heal();
  EXPECT_FALSE(cluster.commits_alone_within(0, 15s));
}

TEST(SoleStandby, IsAwaitedWhileItsAgentOrItsPostgresAnswers) {
  TwoServers cluster;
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
    TwoServers cluster(change);
    cluster.silence(1);
    EXPECT_FALSE(cluster.commits_alone_within(0, 9s));
  }
}

TEST(SoleStandby, IsAwaitedForTtlIfAThirdMemberIsDown) {
  TwoServers cluster([](Plan& plan) { plan.members = 3; });
  cluster.world().node(2).power_off();
  EXPECT_FALSE(cluster.commits_alone_within(0, 40s));
  cluster.silence(1);
  EXPECT_FALSE(cluster.commits_alone_within(0, 9s));
}

}  // namespace
}  // namespace pgdba::sim
