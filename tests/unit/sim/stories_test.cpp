// What a cluster does, told as stories.
#include "unit/sim/story.h"

namespace pgdba::sim {
namespace {

TEST(Story, the_leaders_postgres_dies) {
  Story story;
  expect_story(story, R"(
    a: postmaster killed
    until settled
    > a: writes switchover: PostgreSQL exited at LSN; b has all of its WAL
    > b: writes switchover, leader, sync: a stopped at LSN, which is flushed here, term 3
    > b: promote: leader of term 3
    > a: start_pg as standby: following b
    > b: writes sync: commits wait for 1 of (a,c) -> 1 of (c)
    > b: writes sync: commits wait for 1 of (c) -> 1 of (a,c)
  )");
}

TEST(Story, the_leader_is_gone_and_returns) {
  Story story;
  expect_story(story, R"(
    a: power lost
    until b leads
    > c: write_freeze_record: a quorum of replicas cannot reach a
    > b: write_freeze_record: a quorum of replicas cannot reach a
    > c: writes promise: streaming stopped at LSN on timeline 1
    > b: writes promise: streaming stopped at LSN on timeline 1
    > b: writes promise, leader, sync: 2 of 2 required replicas reported their LSN; none is ahead of LSN, term 3
    > b: clear_freeze_record: this member is now the leader
    > b: promote: leader of term 3
    > c: clear_freeze_record: the election has finished
    a: power back
    until settled
    > a: start_pg as standby: following b
    > b: writes sync: commits wait for 1 of (a,c) -> 1 of (c)
    > b: writes sync: commits wait for 1 of (c) -> 1 of (a,c)
  )");
}

TEST(Story, a_planned_switchover) {
  Story story;
  expect_story(story, R"(
    b: switchover to it asked
    until b leads
    > a: writes switchover: switchover to b
    > a: stop_pg fast: switchover to b
    > a: writes switchover: stopped at LSN; b may take the lock
    > b: writes switchover, leader, sync: a stopped at LSN, which is flushed here, term 3
    > b: promote: leader of term 3
    until settled
    > a: start_pg as standby: following b
    > b: writes sync: commits wait for 1 of (a,c) -> 1 of (c)
    > b: writes sync: commits wait for 1 of (c) -> 1 of (a,c)
  )");
}

}  // namespace
}  // namespace pgdba::sim
