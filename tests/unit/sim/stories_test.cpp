// What a cluster does, told as stories.
#include "unit/sim/story.h"

namespace pgdba::sim {
namespace {

TEST(Story, the_leaders_postgres_dies) {
  Story story;
  expect_story(story, R"(
    a: postmaster killed
    until settled
    > a: writes switchover: PostgreSQL exited at LSN; c has all of its WAL
    > c: writes switchover, leader, sync: a stopped at LSN, which is flushed here, term 4
    > c: promote: leader of term 4
    > a: start_pg as standby: following c
    > c: writes sync: sync: {a,b} quorum 1 -> {b} quorum 0
    > c: writes sync: sync: {b} quorum 0 -> {a,b} quorum 1
  )");
}

TEST(Story, the_leader_is_gone_and_returns) {
  Story story;
  expect_story(story, R"(
    a: power lost
    until b leads
    > c: write_freeze_record: enough voters suspect a
    > b: write_freeze_record: enough voters suspect a
    > b: writes promise: frozen at LSN on timeline 3
    > c: writes promise: frozen at LSN on timeline 3
    > b: writes promise, leader, sync: 2 promises of 2 needed, none ahead of LSN, term 4
    > b: clear_freeze_record: this member is now the leader
    > c: clear_freeze_record: the promise was consumed
    > b: promote: leader of term 4
    > b: writes sync: sync: {a,c} quorum 1 -> {c} quorum 0
    a: power back
    until settled
    > a: start_pg as standby: following b
    > b: writes sync: sync: {c} quorum 0 -> {a,c} quorum 1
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
    > b: writes switchover, leader, sync: a stopped at LSN, which is flushed here, term 4
    > b: promote: leader of term 4
    until settled
    > a: start_pg as standby: following b
    > b: writes sync: sync: {a,c} quorum 1 -> {c} quorum 0
    > b: writes sync: sync: {c} quorum 0 -> {a,c} quorum 1
  )");
}

}  // namespace
}  // namespace pgdba::sim
