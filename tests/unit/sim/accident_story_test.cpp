// Two things that go wrong at once. Each of these has left a simulated cluster without a leader, or with the wrong one.
#include "unit/sim/story.h"

namespace pgdba::sim {
namespace {

// The event occurs while the member holds the lock but is not yet a primary. World::when() looks too rarely for that.
Story::Event when_elected(const Story::Event& event) {
  return [event](World& world, int member) {
    if (world.leader() == member) return event(world, member);
    world.events.after(100us, [&world, member, event] { when_elected(event)(world, member); });
  };
}

TEST(Accident, an_agent_that_restarts_before_its_promotion_goes_on_with_it) {
  Story story;
  story.on("agent is killed when elected",
           when_elected([](World& world, int member) { world.node(member).kill_agent(200ms); }));
  expect_story(story, R"(
    b: agent is killed when elected
    a: postmaster killed
    until settled
    > a: writes switchover: PostgreSQL exited at LSN; b has all of its WAL
    > b: writes switchover, leader, sync: a stopped at LSN, which is flushed here, term 3
    > a: start_pg as standby: waiting for b to become the primary of term 3
    > b: writes leader, sync: the former leader is resuming with its own data, term 4
    > b: promote: leader of term 4
  )");
}

TEST(Accident, a_member_that_was_elected_and_never_promoted_is_replaced) {
  Story story;
  story.on("loses its power when elected",
           when_elected([](World& world, int member) { world.node(member).power_off(); }));
  expect_story(story, R"(
    b: loses its power when elected
    a: postmaster killed
    wait 20s
    > a: writes switchover: PostgreSQL exited at LSN; b has all of its WAL
    > b: writes switchover, leader, sync: a stopped at LSN, which is flushed here, term 3
    > a: write_freeze_record: a quorum of replicas cannot reach b
    > c: write_freeze_record: a quorum of replicas cannot reach b
    > a: writes promise: streaming stopped at LSN on timeline 1
    > c: writes promise: streaming stopped at LSN on timeline 1
    > c: writes promise, leader, sync: 2 of 2 required replicas reported their LSN; none is ahead of LSN, term 4
    > c: clear_freeze_record: this member is now the leader
    > c: promote: leader of term 4
    > a: clear_freeze_record: the election has finished
    > a: start_pg as standby: following c
    > c: writes sync: commits wait for 1 of (a,b) -> 1 of (a)
    b: power back
    until settled
    > b: start_pg as standby: following c
    > c: writes sync: commits wait for 1 of (a) -> 1 of (a,b)
  )");
}

TEST(Accident, no_data_is_given_up_for_a_leader_that_has_lost_its_disk) {
  Story story;
  expect_story(story, R"(
    a: power lost
    a: data lost
    c: reinit asked
    a: power back
    until settled
    > c: write_freeze_record: no member owns the leader lock
    > b: write_freeze_record: no member owns the leader lock
    > b: writes promise: streaming stopped at LSN on timeline 1
    > c: writes promise: streaming stopped at LSN on timeline 1
    > b: writes promise, leader, sync: 2 of 2 required replicas reported their LSN; none is ahead of LSN, term 3
    > b: clear_freeze_record: this member is now the leader
    > c: clear_freeze_record: the election has finished
    > b: promote: leader of term 3
    > b: writes sync: no standby is streaming: no other member can take over from now on
    > a: clone from b: the data directory is empty
    > c: stop_pg fast: reinitialize requested
    > c: mark_novote: reinitialize requested
    > c: clone from b: reinitialize requested
    > c: answer 1 reinitialized: clone finished
    > c: start_pg as standby: following b
    > b: writes sync: commits wait for no standby -> 1 of (c)
    > c: clear_novote: confirmed by the leader
    > a: start_pg as standby: following b
    > b: writes sync: commits wait for 1 of (c) -> 1 of (a,c)
    > a: clear_novote: confirmed by the leader
    wait 1s
  )");
}

// The lease time, 3 s here, and no margin on top of it.
TEST(Accident, without_standbys_commits_wait_for_ttl) {
  Story story;
  expect_story(story, R"(
    b: power lost
    c: power lost
    wait 2s
    wait 2s
    > a: writes sync: no standby is streaming: no other member can take over from now on
  )");
}

// The request stayed pending. A standby leader then replaced its data from whichever remote server answered.
TEST(Accident, a_replica_that_is_elected_refuses_its_pending_reinitialization) {
  Story story;
  const std::string told = story.run("a: power lost\nb: reinit asked\nc: reinit asked\nwait 20s");
  ASSERT_GE(story.world().leader(), 1) << told;
  const std::string leader = story.world().name(story.world().leader());
  EXPECT_NE(told.find("> " + leader + ": answer 1 I am the leader, can not reinitialize"), std::string::npos) << told;
}

TEST(Accident, the_only_voter_of_a_strict_cluster_loses_its_disk) {
  Story story([](Plan& plan) {
    plan.members = 2;
    plan.tags.resize(2);
    plan.strict = true;
  });
  expect_story(story, R"(
    b: power lost
    b: data lost
    b: power back
    until settled
    > a: writes sync: the last voters requested removal because their data will be replaced
    > b: clone from a: the data directory is empty
    > b: start_pg as standby: following a
    > a: writes sync: commits wait for no standby -> 1 of (b)
    > b: clear_novote: confirmed by the leader
  )");
}

// The former primary left the sync set when it shut down, so it could not take over although it had every write.
TEST(Accident, the_former_primary_of_a_strict_cluster_stays_a_voter_after_its_shutdown) {
  Story story([](Plan& plan) {
    plan.members = 2;
    plan.tags.resize(2);
    plan.strict = true;
  });
  const std::string shutdown = story.run("a: agent stopped\nwait 10s");
  ASSERT_EQ(story.world().leader(), 1) << shutdown;
  EXPECT_FALSE(story.world().node(1).pg.takes_clients());
  const std::string failover = story.run("b: power lost\na: agent started\nwait 10s");
  EXPECT_EQ(story.world().leader(), 0) << shutdown << failover;
  story.run("b: power back\nuntil settled");
}

// The leader opened only behind a standby, and each standby kept its data until the leader was open.
TEST(Accident, all_standbys_of_a_strict_cluster_need_a_clone) {
  Story story([](Plan& plan) { plan.strict = true; });
  story.on("has another timeline of that number", [](World& world, int member) {
    for (auto& [timeline, nonce] : world.node(member).pg.dir.nonces) nonce = "another";
  });
  story.on("is closed", [](World& world, int member) { EXPECT_FALSE(world.node(member).pg.takes_clients()); });
  expect_story(story, R"(
    b: power lost
    c: power lost
    a: restart asked
    wait 5s
    > a: writes switchover: switchover to a
    > a: stop_pg fast: restart requested
    > a: start_pg as primary: restart requested
    > a: answer 1 restarted successfully: PostgreSQL was restarted
    a: is closed
    b: has another timeline of that number
    c: has another timeline of that number
    b: power back
    c: power back
    until settled
    > a: writes sync: the last voters requested removal because their data will be replaced
    > b: mark_novote: local timeline 1 does not match the record in etcd
    > b: clone from a: local timeline 1 does not match the record in etcd
    > b: start_pg as standby: following a
    > a: writes switchover: the restart has finished
    > c: mark_novote: local timeline 1 does not match the record in etcd
    > c: clone from a: local timeline 1 does not match the record in etcd
    > a: writes sync: commits wait for no standby -> 1 of (b)
    > b: clear_novote: confirmed by the leader
    > c: start_pg as standby: following a
    > a: writes sync: commits wait for 1 of (b) -> 1 of (b,c)
  )");
}

TEST(Accident, a_primary_that_refuses_its_agent_keeps_the_lock_across_an_agent_restart) {
  Story story;
  story.on("refuses its agent",
           [](World& world, int member) { world.node(member).refuses_agent_until = world.events.now() + 1h; });
  expect_story(story, R"(
    a: refuses its agent
    b: refuses its agent
    c: refuses its agent
    wait 30s
    a: agent killed
    wait 30s
  )");
  EXPECT_EQ(story.world().leader(), 0);
  EXPECT_TRUE(story.world().node(0).pg.is_primary());
}

TEST(Accident, a_former_leader_with_nosync_has_a_vote) {
  Story story([](Plan& plan) { plan.tags[0].nosync = true; });
  story.on("loses its power when elected",
           when_elected([](World& world, int member) { world.node(member).power_off(); }));
  expect_story(story, R"(
    b: loses its power when elected
    a: postmaster killed
    wait 20s
    > a: writes switchover: PostgreSQL exited at LSN; b has all of its WAL
    > b: writes switchover, leader, sync: a stopped at LSN, which is flushed here, term 3
    > a: write_freeze_record: a quorum of replicas cannot reach b
    > c: write_freeze_record: a quorum of replicas cannot reach b
    > a: writes promise: streaming stopped at LSN on timeline 1
    > c: writes promise: streaming stopped at LSN on timeline 1
    > c: writes promise, leader, sync: 2 of 2 required replicas reported their LSN; none is ahead of LSN, term 4
    > c: clear_freeze_record: this member is now the leader
    > c: promote: leader of term 4
    > a: clear_freeze_record: the election has finished
    > a: start_pg as standby: following c
    > c: writes sync: no standby is streaming: no other member can take over from now on
  )");
  EXPECT_GE(story.world().leader(), 0);
}

}  // namespace
}  // namespace pgdba::sim
