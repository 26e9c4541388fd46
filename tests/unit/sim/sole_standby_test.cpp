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
  void cut(int one, int other) {
    world().network.cut(one, other);
    world().network.cut(other, one);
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

// The former primary suspects its successor at about the time when the successor clears failure_timeout.
TEST(SoleStandby, KeepsTheLockIfItIsSuspectedBeforeItClearsTheTimeout) {
  TwoServers cluster;
  World& world = cluster.world();
  const auto& keys = world.etcd.state();
  const model::Term next = keys.term->value.term + 1;
  cluster.cut(0, 1);
  ASSERT_TRUE(cluster.within(5s, [&] { return keys.term->value.term == next; }));
  world.run_until(world.events.now() + 1s);
  world.network.cut(1, world.network.etcd());
  ASSERT_TRUE(cluster.within(2s, [&] { return keys.suspects.contains(world.name(0)); }));
  world.network.join(1, world.network.etcd());
  EXPECT_TRUE(cluster.commits_alone_within(1, 5s));
  EXPECT_EQ(keys.term->value.term, next);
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
