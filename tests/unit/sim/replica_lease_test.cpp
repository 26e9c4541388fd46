// How long writes are unavailable under the replica lease, in simulated time.
#include "unit/sim/story.h"

namespace pgdba::sim {
namespace {

class ReplicaLease : public testing::Test {
 public:
  ReplicaLease() { story.run("wait 31s"); }  // the first election starts a backoff of 3 * ttl

  void cut(int one, int other) {
    world.network.cut(one, other);
    world.network.cut(other, one);
  }
  void wait(Duration time) { world.run_until(world.events.now() + time); }
  bool serves(int member) {
    const Node& node = world.node(member);
    const ha::Core::Status status = node.shell ? node.shell->status() : ha::Core::Status{};
    return status.leader && node.pg.is_primary() && node.pg.takes_clients() &&
           node.now() < status.supported_until.value_or(BootTime::max());
  }
  void expect_service_for(Duration time) {
    for (Duration waited{}; waited < time; waited += 20ms) {
      wait(20ms);
      ASSERT_TRUE(serves(0)) << "after " << to_ms(waited) << " ms";
    }
  }
  void TearDown() override { EXPECT_EQ(world.checkers.violation().value_or(Violation{}).text, ""); }

  Story story{[](Plan& plan) {
    plan.ttl = 10s;
    plan.failure_timeout = 1500ms;
    plan.strict = true;
  }};
  World& world = story.world();
};

TEST_F(ReplicaLease, ReplacesAPrimaryThatReachesOnlyEtcd) {
  cut(0, 1);
  cut(0, 2);
  wait(2200ms);
  EXPECT_TRUE(serves(1) || serves(2));
}

TEST_F(ReplicaLease, ReplacesAPrimaryThatAcceptsNoConnections) {
  world.node(0).heartbeats_bypass_cuts_until = Time::max();
  cut(0, 1);
  cut(0, 2);
  wait(4800ms);
  EXPECT_TRUE(serves(1) || serves(2));
}

TEST_F(ReplicaLease, FailsOverOnceWhenEveryMemberAcceptsNoConnections) {
  const int before = world.checkers.primaries();
  for (int member = 0; member < 3; ++member) {
    world.node(member).heartbeats_bypass_cuts_until = Time::max();
    cut(member, (member + 1) % 3);
  }
  wait(90s);
  EXPECT_LE(world.checkers.primaries(), before + 1);
}

TEST_F(ReplicaLease, KeepsAPrimaryThatOneVoterReaches) {
  cut(0, 1);
  expect_service_for(30s);
}

TEST_F(ReplicaLease, ServesWithoutEtcdAndReacquiresTheExpiredKey) {
  world.network.cut(0, world.network.etcd());
  expect_service_for(30s);
  EXPECT_EQ(world.leader(), -1);
  world.network.heal();
  expect_service_for(15s);
  EXPECT_TRUE(world.settled());
}

TEST_F(ReplicaLease, EndsWhenAPrimaryWithoutEtcdCrashes) {
  cut(0, world.network.etcd());
  wait(15s);
  world.node(0).pg.kill_postmaster();
  wait(2500ms);
  EXPECT_TRUE(serves(1) || serves(2));
}

TEST_F(ReplicaLease, ServesReadsWhenTheReplicasAreGone) {
  world.node(1).power_off();
  world.node(2).power_off();
  wait(3200ms);
  expect_service_for(20s);
}

TEST_F(ReplicaLease, FailsOverAtMostOnceWhenNoMemberReachesAnother) {
  const int before = world.checkers.primaries();
  cut(0, 1);
  cut(0, 2);
  cut(1, 2);
  wait(60s);
  EXPECT_LE(world.checkers.primaries(), before + 1);
}

TEST_F(ReplicaLease, StaysOffWhenTheLeaderMissesTheEndOfAPause) {
  model::DynamicConfig config = world.bootstrap_config();
  config.pause = true;
  world.etcd.put_config(config);
  wait(1s);
  cut(0, world.network.etcd());
  wait(5s);
  cut(0, 1);
  cut(0, 2);
  world.etcd.put_config(world.bootstrap_config());
  wait(15s);
  EXPECT_TRUE(serves(1) || serves(2));
}

TEST_F(ReplicaLease, RefusesAForcedLeaderBesideASupportedPrimary) {
  cut(0, world.network.etcd());
  wait(15s);
  world.node(1).shell->request(ha::Request::Kind::recover);
  expect_service_for(30s);
  EXPECT_EQ(world.leader(), -1);
}

}  // namespace
}  // namespace pgdba::sim
