// A standby cluster whose leader's server is promoted outside pgdba (C9).
#include "unit/sim/story.h"

namespace pgdba::sim {
namespace {

bool promoted_leader_stays_primary(const ha::Rules& rules) {
  Story story({}, rules);
  World& world = story.world();
  story.run("wait 1s");
  model::DynamicConfig config = world.etcd.state().config->value;
  config.standby_cluster.emplace();
  world.etcd.put_config(config);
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

}  // namespace
}  // namespace pgdba::sim
