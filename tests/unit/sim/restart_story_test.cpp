// Restarts that are no crash, told as stories.
#include "unit/sim/story.h"

namespace pgdba::sim {
namespace {

// Both at once would leave commits without anybody to confirm them.
TEST(Restarts, standbys_that_their_primary_has_outgrown_take_turns) {
  Story story;
  expect_story(story, R"(
    b: settings outgrown
    c: settings outgrown
    wait 10s
    > b: stop_pg fast: WAL replay is paused until a restart: the primary has higher parameter values
    > b: start_pg as standby: following a
    > c: stop_pg fast: WAL replay is paused until a restart: the primary has higher parameter values
    > c: start_pg as standby: following a
  )");
}

TEST(Restarts, a_primary_restarts_in_place) {
  Story story;
  expect_story(story, R"(
    a: restart asked
    wait 1s
    > a: writes switchover: switchover to a
    > a: stop_pg fast: restart requested
    > a: start_pg as primary: restart requested
    > a: answer 1 restarted successfully: PostgreSQL was restarted
    > a: writes switchover: the restart has finished
    until settled
  )");
}

}  // namespace
}  // namespace pgdba::sim
