// Changes of a cluster's role during a pause (C9, C10).
#include "unit/sim/story.h"

namespace pgdba::sim {
namespace {

void configure_standby_cluster(World& world, bool standby) {
  model::DynamicConfig config = world.etcd.state().config->value;
  config.standby_cluster.reset();
  if (standby) config.standby_cluster.emplace();
  world.etcd.put_config(config);
}

bool promoted_leader_stays_primary(const ha::Rules& rules) {
  Story story({}, rules);
  World& world = story.world();
  story.run("wait 1s");
  configure_standby_cluster(world, true);
  story.run("wait 10s\ncluster: pause\nwait 2s");
  Postgres& server = world.node(0).pg;
  server.promote([](bool) {});
  story.run("wait 5s");
  EXPECT_TRUE(server.is_primary());
  const std::string transcript = story.run("cluster: resume\nwait 10s");
  EXPECT_EQ(transcript.find("\n! "), std::string::npos) << transcript;
  return server.is_primary();
}

TEST(StandbyLeader, stops_a_server_that_was_promoted_in_a_pause) {
  ha::Rules rules;
  EXPECT_FALSE(promoted_leader_stays_primary(rules));
  rules.c9_stop_promoted_leader = false;
  EXPECT_TRUE(promoted_leader_stays_primary(rules));
}

// Stores a change of role in a pause, runs `request`, and returns the member that is the primary before the pause ends.
std::string primary_in_pause(bool demotion, const std::string& request, const ha::Rules& rules = {}) {
  Story story({}, rules);
  World& world = story.world();
  const auto primary = [&] {
    std::string names;
    for (int member = 0; member < world.plan.members; ++member) {
      if (world.node(member).pg.is_primary()) names += world.name(member);
    }
    return names;
  };
  story.run("wait 1s");
  configure_standby_cluster(world, !demotion);
  story.run("wait 10s\ncluster: pause\nwait 2s");
  configure_standby_cluster(world, demotion);
  std::string transcript = story.run("wait 2s\n" + request + "\nwait 20s");
  std::string result = primary();
  transcript += story.run("cluster: resume\nwait 20s");
  EXPECT_EQ(transcript.find("\n! "), std::string::npos) << transcript;
  EXPECT_EQ(primary().empty(), demotion) << transcript;
  return result;
}

TEST(RoleChangeInPause, a_demotion_waits_for_resume) {
  ha::Rules broken;
  broken.c10_role_kept_in_pause = false;
  for (const char* request : {"a: restart asked", "b: switchover to it asked"}) {
    EXPECT_EQ(primary_in_pause(true, request), "a") << request;
    EXPECT_EQ(primary_in_pause(true, request, broken), "") << request;
  }
}

TEST(RoleChangeInPause, a_promotion_waits_for_resume) {
  for (const char* request : {"a: restart asked", "b: switchover to it asked"})
    EXPECT_EQ(primary_in_pause(false, request), "") << request;
}

// The demotion is stored at each stage of a request that is already running, and then reverted.
TEST(RoleChangeInPause, a_running_request_does_not_begin_a_demotion) {
  for (const std::string request : {"a: restart asked", "b: switchover to it asked"}) {
    for (int delay_ms = 0; delay_ms < 1500; delay_ms += 50) {
      Story story;
      World& world = story.world();
      std::string transcript =
          story.run(fmt::format("wait 1s\ncluster: pause\nwait 2s\n{}\nwait {}ms", request, delay_ms));
      configure_standby_cluster(world, true);
      transcript += story.run("wait 30s");
      EXPECT_NE(world.etcd.state().term->value.cause, "standby") << transcript;
      configure_standby_cluster(world, false);
      transcript += story.run("wait 10s");
      EXPECT_TRUE(world.node(0).pg.is_primary() || world.node(1).pg.is_primary()) << transcript;
      EXPECT_EQ(transcript.find("\n! "), std::string::npos) << transcript;
    }
  }
}

}  // namespace
}  // namespace pgdba::sim
