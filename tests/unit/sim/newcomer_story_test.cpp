// A server that was there before its cluster (G7), told as stories: it leads without a stop, and is no way around the
// lock.
#include "unit/sim/story.h"

namespace pgdba::sim {
namespace {

void stay_off(World& world, int but) {
  for (int i = 0; i < world.plan.members; ++i) {
    if (i != but) world.node(i).power_off();
  }
}

void server_of_before(World& world, int member) {
  stay_off(world, member);
  world.node(member).run_server_of_before();
}

// Whoever kills everything that it knows of pgdba leaves this server running, for it has another parent.
void killed_beside_it(World& world, int member) {
  Node& node = world.node(member);
  node.supervised = false;
  node.kill_agent(std::nullopt);
  node.kill_guardian();
}

Story with_a_server(ha::Rules rules = {}) {
  return Story(
      [](Plan& plan) {
        plan.fresh = true;
        plan.readers = 2;
        plan.direct_writers = 1;
      },
      rules);
}

void tell(Story& story) {
  story.on("a server of before", server_of_before);
  story.on("agent and guardian killed", killed_beside_it);
  story.on("agent back", [](World& world, int member) { world.node(member).start_agent(); });
}

TEST(Newcomer, ItLeadsAsItRunsAndTheOthersClone) {
  Story story = with_a_server();
  tell(story);
  const std::string told = story.run(R"(
    a: a server of before
    until a leads
    b: power back
    c: power back
    until settled
  )");
  EXPECT_EQ(told.find("stop_pg"), std::string::npos) << told;
  EXPECT_EQ(told.find("start_pg as primary"), std::string::npos) << told;
  EXPECT_EQ(told.find("init_db"), std::string::npos) << told;
  EXPECT_EQ(told.find('!'), std::string::npos) << told;
  EXPECT_TRUE(story.world().node(0).started_elsewhere) << "it was restarted";
}

constexpr std::string_view kOutlivesItsWatch = R"(
    a: a server of before
    until a leads
    b: power back
    c: power back
    until settled
    a: agent and guardian killed
    wait 20s
    a: agent back
    wait 5s
)";

TEST(Newcomer, OneThatOutlivedItsWatchIsStoppedByTheNextAgent) {
  Story story = with_a_server();
  tell(story);
  const std::string told = story.run(kOutlivesItsWatch);
  EXPECT_NE(told.find("> a: stop_pg immediate: PostgreSQL is running without a guardian"), std::string::npos) << told;
  EXPECT_EQ(told.find('!'), std::string::npos) << told;
}

// The mutation: whoever runs without a watch goes on, whatever etcd says.
TEST(Newcomer, WithoutTheRuleItServesBesideTheNewPrimary) {
  ha::Rules rules;
  rules.g7_only_unclaimed = false;
  Story story = with_a_server(rules);
  tell(story);
  EXPECT_NE(story.run(kOutlivesItsWatch).find("! a broken promise"), std::string::npos);
}

}  // namespace
}  // namespace pgdba::sim
