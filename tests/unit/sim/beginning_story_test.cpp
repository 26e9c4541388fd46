// The first minute of a cluster, told as stories: whatever interrupts it, others can clone in the end.
#include "sim/beginning.h"
#include "unit/sim/story.h"

namespace pgdba::sim {
namespace {

void others_are_off(World& world, int but) {
  for (int i = 0; i < world.plan.members; ++i) {
    if (i != but) world.node(i).power_off();
  }
}

Story from_nothing(const std::function<void(Plan&)>& prepare = {}) {
  return Story([&](Plan& plan) {
    plan.fresh = true;
    if (prepare) prepare(plan);
  });
}

// Its roles were made in the first term only, so that nobody could ever log in or clone.
TEST(Beginning, TheRolesAreMadeThoughAnotherTermHasBegun) {
  Story story = from_nothing();
  story.on("the others are off", others_are_off);
  expect_story(story, R"(
    a: the others are off
    until a says becoming the primary
    > a: writes initialize: trying to bootstrap a new cluster
    > a: init_db: won the bootstrap race
    > a: writes initialize, leader: initialized a new cluster, term 1
    a: power lost
    wait 5s
    a: power back
    until a leads
    > a: writes leader: the former leader is resuming with its own data, term 2
    > a: start_pg as primary: the former leader is resuming with its own data
    > a: writes sync: no synchronous standby yet
    b: power back
    c: power back
    until settled
    wait 1s
    > b: clone from a: the data directory is empty
    > b: start_pg as standby: following a
    > b: clear_novote: confirmed by the leader
    > c: clone from a: the data directory is empty
    > c: start_pg as standby: following a
    > c: clear_novote: confirmed by the leader
    > a: writes sync: commits wait for no standby -> 1 of (b)
    > a: writes sync: commits wait for 1 of (b) -> 1 of (b,c)
  )");
}

TEST(Beginning, ABootstrapThatFailsLeavesRoomForTheNextOne) {
  Story story = from_nothing([](Plan& plan) { plan.failing_bootstraps = 3; });
  const std::string told = story.run("until settled");
  EXPECT_EQ(told.find('!'), std::string::npos) << told;
  EXPECT_NE(told.find("removing the cluster's keys after a failed bootstrap"), std::string::npos) << told;
  EXPECT_EQ(story.world().plan.failing_bootstraps, 0);
}

// What its clients were told of is judged by the world: an initdb beside it would be a broken promise.
TEST(Beginning, ARestoredBackupLeadsAndTheOthersClone) {
  Story story = from_nothing([](Plan& plan) { plan.backup_on = 1; });
  const std::string told = story.run("until settled");
  EXPECT_EQ(told.find('!'), std::string::npos) << told;
  EXPECT_EQ(told.find("init_db"), std::string::npos) << told;
  EXPECT_EQ(story.world().leader(), 1) << told;
}

}  // namespace
}  // namespace pgdba::sim
