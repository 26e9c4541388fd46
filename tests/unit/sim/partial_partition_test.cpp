// Failovers among three or more members that reach etcd but not all of each other, in simulated time.
#include "unit/sim/timed_cluster.h"

namespace pgdba::sim {
namespace {

enum class Packets : uint8_t { rejected, dropped };

// The only voter elects itself. The other two members must replace it and accept writes.
void expect_writes_without_the_only_voter(Packets packets, bool strict, Duration timeout) {
  SCOPED_TRACE(testing::Message() << "strict: " << strict << ", failure_timeout: " << to_ms(timeout) << " ms");
  TimedCluster cluster([&](Plan& plan) {
    plan.members = 3;
    plan.mode = model::SyncMode::priority;
    plan.strict = strict;
    plan.failure_timeout = timeout;
  });
  World& world = cluster.world();
  const model::Term term = cluster.term();
  const int voter = world.etcd.state().sync.value().value.standbys.contains("b") ? 1 : 2;
  for (const int other : {0, 3 - voter}) {
    cluster.cut(voter, other);
    if (packets == Packets::dropped) continue;
    cluster.reject(voter, other);
    cluster.reject(other, voter);
  }
  cluster.wait(15s + 3 * timeout);
  const size_t acknowledged = world.checkers.acknowledged();
  EXPECT_TRUE(cluster.within(5s, [&] { return world.checkers.acknowledged() > acknowledged; }));
  cluster.wait(60s);
  EXPECT_EQ(world.leader(), 0);
  EXPECT_EQ(cluster.term(), term + 2);
}

TEST(PartialPartition, TheOnlyVoterIsReplacedIfItsConnectionsAreRejected) {
  for (const bool strict : {true, false}) {
    for (const Duration timeout : {0ms, 1500ms})
      expect_writes_without_the_only_voter(Packets::rejected, strict, timeout);
  }
}

// The cluster has no poolers. They would cause the longest timeout to be cleared before the election.
TEST(PartialPartition, TheOnlyVoterIsReplacedInStrictModeIfItsPacketsAreDropped) {
  for (const Duration timeout : {500ms, 1500ms, 5000ms})
    expect_writes_without_the_only_voter(Packets::dropped, true, timeout);
}

TEST(PartialPartition, DroppedPacketsInStrictModeCauseAtMostFourFailovers) {
  for (const model::SyncMode mode : {model::SyncMode::priority, model::SyncMode::quorum}) {
    TimedCluster cluster([&](Plan& plan) {
      plan.members = 3;
      plan.mode = mode;
      plan.strict = true;
    });
    const model::Term term = cluster.term();
    for (const int member : {0, 1, 2}) cluster.cut(member, (member + 1) % 3);
    cluster.wait(120s);
    EXPECT_LE(cluster.term(), term + 4);
    cluster.world().network.heal();
    EXPECT_TRUE(cluster.within(30s, [&] { return cluster.world().settled(); }));
  }
}

TEST(PartialPartition, OneOfTwoPairsKeepsTheLock) {
  for (const bool strict : {true, false}) {
    TimedCluster cluster([&](Plan& plan) {
      plan.members = 4;
      plan.mode = model::SyncMode::priority;
      plan.strict = strict;
    });
    World& world = cluster.world();
    const model::Term term = cluster.term();
    const int partner = world.etcd.state().sync.value().value.standbys.contains("b") ? 2 : 1;
    for (const int one : {0, partner}) {
      for (const int other : {3 - partner, 3}) {
        cluster.reject(one, other);
        cluster.reject(other, one);
      }
    }
    cluster.wait(20s);
    const size_t acknowledged = world.checkers.acknowledged();
    EXPECT_TRUE(cluster.within(5s, [&] { return world.checkers.acknowledged() > acknowledged; }));
    cluster.wait(60s);
    EXPECT_LE(cluster.term(), term + 4);
  }
}

TEST(PartialPartition, RejectedConnectionsAmongMoreMembersCauseAtMostFourFailovers) {
  for (const int members : {3, 5}) {
    for (const int count : {1, 2}) {
      TimedCluster cluster([&](Plan& plan) {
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

TEST(PartialPartition, TheLimitOnFailoversOutlastsTheFirstOfThem) {
  TimedCluster cluster([](Plan& plan) { plan.members = 3; });
  const model::Term term = cluster.term();
  cluster.reject_all();
  ASSERT_TRUE(cluster.within(2s, [&] { return cluster.term() > term; }));
  cluster.world().network.heal();
  cluster.wait(24s);
  cluster.reject_all();
  cluster.wait(20s);
  EXPECT_EQ(cluster.term(), term + 4);
}

TEST(PartialPartition, AFormerPrimaryAndAThirdMemberReplaceAnUnreachableSuccessor) {
  TimedCluster cluster([](Plan& plan) { plan.members = 3; });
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

}  // namespace
}  // namespace pgdba::sim
