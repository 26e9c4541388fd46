// Planned stops of a leader, told as stories.
#include "unit/sim/story.h"

namespace pgdba::sim {
namespace {

// What is in flight through the poolers goes on.
TEST(StopsStory, a_leaders_agent_that_ends_hands_over_like_a_switchover) {
  Story story;
  expect_story(story, R"(
    a: agent stopped
    wait 5s
    > a: writes switchover: switchover to b
    > a: stop_pg fast: switchover to b
    > a: writes switchover: stopped at LSN; b may take the lock
    > b: writes switchover, leader, sync: a stopped at LSN, which is flushed here, term 3
    > a: exit: PostgreSQL has stopped
    > b: promote: leader of term 3
    > b: writes sync: commits wait for 1 of (a,c) -> 1 of (c)
    a: agent started
    until settled
    > a: start_pg as standby: following b
    > b: writes sync: commits wait for 1 of (c) -> 1 of (a,c)
  )");
}

// The time of the earlier offer was taken for that of the current one, so the lock was released without an offer.
TEST(StopsStory, an_earlier_switchover_does_not_prevent_the_offer_of_an_exiting_agent) {
  Story story;
  story.run("b: switchover to it asked\nuntil b leads\nuntil settled");
  story.run("a: switchover to it asked\nuntil a leads\nuntil settled");
  const std::string decided = story.run("a: postmaster killed\na: agent stopped\nwait 5s");
  EXPECT_NE(decided.find("may take the lock"), std::string::npos) << decided;
}

TEST(StopsStory, a_primary_that_is_starting_is_shut_down_cleanly) {
  Story story;
  story.run("b: agent stopped\nc: agent stopped\nwait 10s\na: agent stopped\nwait 10s\na: agent started");
  World& world = story.world();
  const Postgres& pg = world.node(0).pg;
  for (int i = 0; i < 10'000 && !pg.is_primary(); ++i) world.run_until(world.events.now() + 1ms);
  ASSERT_TRUE(pg.is_primary());
  const std::string decided = story.run("a: agent stopped\nwait 10s");
  EXPECT_EQ(pg.dir.control, model::ControlState::shut_down) << decided;
}

TEST(StopsStory, failover_priority_counts_in_planned_changes) {
  Story story([](Plan& plan) { plan.tags[2].failover_priority = 2; });
  expect_story(story, R"(
    cluster: switchover asked
    until c leads
    > a: writes switchover: switchover to c
    > a: stop_pg fast: switchover to c
    > a: writes switchover: stopped at LSN; c may take the lock
    > c: writes switchover, leader, sync: a stopped at LSN, which is flushed here, term 3
    > c: promote: leader of term 3
  )");
}

TEST(StopsStory, an_agent_ends_in_pause) {
  Story story;
  expect_story(story, R"(
    cluster: pause
    wait 1s
    a: agent stopped
    wait 1s
    > a: exit: paused: leaving PostgreSQL and the leader lock unchanged
  )");
}

// W11 ends only those that can still write.
TEST(StopsStory, a_former_primary_archives_before_it_follows) {
  Story story([](Plan& plan) { plan.archives_at_stop = 2s; });
  expect_story(story, R"(
    b: switchover to it asked
    until b leads
    > a: writes switchover: switchover to b
    > a: stop_pg fast: switchover to b
    > a: writes switchover: stopped at LSN; b may take the lock
    > b: writes switchover, leader, sync: a stopped at LSN, which is flushed here, term 3
    > b: promote: leader of term 3
    wait 1s
    > b: writes sync: commits wait for 1 of (a,c) -> 1 of (c)
    until settled
    > a: start_pg as standby: following b
    > b: writes sync: commits wait for 1 of (c) -> 1 of (a,c)
  )");
}

// Nobody else can confirm to the new primary.
TEST(StopsStory, a_member_that_is_needed_does_not_archive_first) {
  Story story([](Plan& plan) {
    plan.archives_at_stop = 2s;
    plan.members = 2;
    plan.tags.resize(2);
  });
  expect_story(story, R"(
    b: switchover to it asked
    until b leads
    > a: writes switchover: switchover to b
    > a: stop_pg fast: switchover to b
    > a: writes switchover: stopped at LSN; b may take the lock
    > b: writes switchover, leader, sync: a stopped at LSN, which is flushed here, term 3
    > b: promote: leader of term 3
    > a: stop_pg immediate: writes on b are waiting for this member; the agent will archive the remaining WAL
    > a: start_pg as standby: following b
    until settled
  )");
}

}  // namespace
}  // namespace pgdba::sim
