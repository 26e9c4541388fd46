// What a cluster does when etcd is to blame.
#include "sim/loss.h"
#include "unit/sim/story.h"

namespace pgdba::sim {
namespace {

// A leader of etcd that was stalled ended leases which its successor had renewed (before 3.4.31 and 3.5.13), and the
// primary was stopped although nobody else wanted the lock.
TEST(Story, the_leader_key_vanishes) {
  Story story;
  story.on("all leases end", [](World& world, int) { world.etcd.end_renewed_leases(); });
  expect_story(story, R"(
    a: all leases end
    wait 2s
    > a: writes leader: the leader key has disappeared, and there has been no other leader since term 2
  )");
}

// While etcd is full nobody can take the lock, so a primary that gave it up would be missed for long.
TEST(Story, etcd_is_full) {
  Story story;
  story.on("etcd is full", [](World& world, int) { world.etcd.set_full(true); });
  story.on("etcd has room", [](World& world, int) { world.etcd.set_full(false); });
  expect_story(story, R"(
    a: etcd is full
    wait 20s
    a: etcd has room
    wait 2s
  )");
  EXPECT_TRUE(story.world().settled());
}

// It refused every connection until etcd was back, for hours, although its rows were on all members.
TEST(Story, without_etcd_the_last_primary_serves_reads) {
  Story story;
  story.on("etcd is away", [](World& world, int) { world.etcd.begin_stall(); });
  story.on("etcd is back", [](World& world, int) { world.etcd.end_stall(); });
  story.on("serves reads", [](World& world, int member) {
    EXPECT_TRUE(world.node(member).pg.takes_clients());
    EXPECT_FALSE(world.node(member).pg.is_primary());
  });
  expect_story(story, R"(
    cluster: etcd is away
    wait 20s
    > a: stop_pg immediate: the leader lock could not be confirmed in time
    > a: start_pg as standby: etcd is unreachable: starting in read-only mode
    a: serves reads
    cluster: etcd is back
    until settled
    > a: stop_pg immediate: etcd is reachable again: stopping the read-only server
    > a: writes switchover: PostgreSQL exited at LSN; b has all of its WAL
    > b: writes switchover, leader, sync: a stopped at LSN, which is flushed here, term 3
    > b: promote: leader of term 3
    > a: start_pg as standby: following b
    > b: writes sync: commits wait for 1 of (a,c) -> 1 of (c)
    > b: writes sync: commits wait for 1 of (c) -> 1 of (a,c)
  )");
}

TEST(Story, without_etcd_reads_wait_for_a_standby_in_priority_mode_and_for_nobody_in_asynchronous_mode) {
  for (const model::SyncMode mode : {model::SyncMode::priority, model::SyncMode::off}) {
    Story story([mode](Plan& plan) { plan.mode = mode; });
    story.world().etcd.begin_stall();
    story.run("a: cut off\nwait 20s");
    EXPECT_EQ(story.world().node(0).pg.takes_clients(), mode == model::SyncMode::off);
    story.run("a: reachable again\nwait 10s");
    EXPECT_TRUE(story.world().node(0).pg.takes_clients());
    EXPECT_FALSE(story.world().node(0).pg.is_primary());
  }
}

// Nobody can know whether the others would keep a row that only this member has.
TEST(Story, without_etcd_nobody_reads_what_no_other_member_has) {
  Story story;
  story.on("etcd is away", [](World& world, int) { world.etcd.begin_stall(); });
  story.on("refuses clients", [](World& world, int member) { EXPECT_FALSE(world.node(member).pg.takes_clients()); });
  story.on("serves reads", [](World& world, int member) { EXPECT_TRUE(world.node(member).pg.takes_clients()); });
  expect_story(story, R"(
    a: cut off
    cluster: etcd is away
    wait 20s
    > a: stop_pg immediate: the leader lock could not be confirmed in time
    > a: start_pg as standby: etcd is unreachable: starting in read-only mode
    a: refuses clients
    a: reachable again
    wait 10s
    a: serves reads
  )");
}

// The timeline of the interrupted recovery is never begun, so no member has its nonce.
TEST(Story, an_interrupted_recovery_does_not_excuse_a_later_restore_of_etcd) {
  Story story;
  World& world = story.world();
  stop_all_without_etcd(world);
  story.run("a: power back\nwait 3s");
  world.node(0).shell->request(ha::Request::Kind::recover);
  world.when([&] { return world.etcd.state().leader.has_value(); }, [&] { world.node(0).power_off(); }, 60s);
  story.run("wait 60s\na: power back\nuntil a leads\nb: power back\nc: power back\nuntil settled\nwait 5s");
  restore_outdated_etcd(world);
  const uint32_t in_snapshot = world.etcd.state().term->value.timeline;
  const std::string transcript = story.run("wait 40s");
  EXPECT_EQ(transcript.find("\n! "), std::string::npos) << transcript;
  EXPECT_EQ(world.etcd.state().term->value.cause, "recovery");  // D7
  EXPECT_GT(world.etcd.state().term->value.timeline, in_snapshot + 1);
  EXPECT_TRUE(world.settled());
}

// a is forced to lead while b and c, which have seen many more terms and timelines, are down.
void recover_with_oldest_member(Story& story) {
  World& world = story.world();
  story.run("a: agent stopped\nuntil b leads\nwait 10s");
  for (int round = 0; round < 4; ++round) story.run("cluster: switchover asked\nwait 10s");
  const uint32_t abandoned = world.etcd.state().term->value.timeline;
  stop_all_without_etcd(world);
  world.node(0).supervised = true;
  story.run("a: power back\nwait 3s");
  world.node(0).shell->request(ha::Request::Kind::recover);
  story.run("until a leads\nwait 2s");
  ASSERT_LT(world.etcd.state().term->value.timeline, abandoned);
}

TEST(Story, timelines_that_a_recovery_abandoned_do_not_block_its_leader) {
  Story story([](Plan& plan) { plan.writers = 0; });
  recover_with_oldest_member(story);
  story.run("a: agent stopped\nwait 5s\nb: power back\nc: power back\nwait 5s\na: agent started\nwait 30s");
  EXPECT_EQ(story.world().leader(), 0);
}

// The power fails just after a promotion, which the member that leads next has streamed but not yet recorded.
TEST(Story, a_recovery_records_a_timeline_that_only_other_members_remember) {
  Story story([](Plan& plan) { plan.writers = plan.direct_writers = 0; });
  World& world = story.world();
  const auto outdated = world.node(0).cluster_record;
  story.run("b: switchover to it asked\nuntil b leads\nwait 10s");
  stop_all_without_etcd(world);
  world.node(0).cluster_record = outdated;
  story.run("a: power back\nb: power back\nc: power back\nwait 30s");
  EXPECT_EQ(world.leader(), 0);
  EXPECT_TRUE(world.settled());
}

TEST(Story, members_with_abandoned_terms_rejoin_after_a_recovery) {
  Story story([](Plan& plan) { plan.writers = 0; });
  recover_with_oldest_member(story);
  story.run("b: power back\nc: power back\nwait 60s");
  EXPECT_TRUE(story.world().settled());
  EXPECT_EQ(story.world().leader(), 0);
}

}  // namespace
}  // namespace pgdba::sim
