// Records the changes of situation in the standard events. tests/states_test.py draws docs/states.md from the result.
#include <fmt/format.h>

#include "unit/golden.h"
#include "unit/sim/story.h"

namespace pgdba::sim {
namespace {

void disconnect_leader(World& world, const std::vector<int>& places) {
  for (const int place : places) {
    world.network.cut(0, place);
    world.network.cut(place, 0);
  }
}

TEST(Transitions, MatchTheGoldenFile) {
  const std::vector<void (*)(World&)> events = {
      [](World& world) { world.node(0).pg.kill_postmaster(); },
      [](World& world) { world.node(0).kill_agent(100ms); },
      [](World& world) { world.node(0).shell->request(ha::Request::Kind::restart); },
      [](World& world) { world.node(0).shell->request(ha::Request::Kind::shutdown); },
      [](World& world) { world.node(0).pg.hang_disk(25s); },
      [](World& world) {
        disconnect_leader(world, {1, 2});
      },
      [](World& world) { disconnect_leader(world, {world.network.etcd()}); },
      [](World& world) {
        disconnect_leader(world, {1, 2, world.network.etcd()});
      },
  };
  std::set<std::pair<ha::Situation, ha::Situation>> seen;
  for (const auto event : events) {
    Story story([](Plan& plan) {
      plan.ttl = 10s;
      plan.failure_timeout = 1500ms;
    });
    World& world = story.world();
    story.run("wait 6s");
    event(world);
    story.run("wait 30s");
    world.network.heal();
    story.run("wait 20s");
    seen.merge(world.transitions);
  }
  std::string text;
  for (const auto& [from, to] : seen) text += fmt::format("{} --> {}\n", name_of(from), name_of(to));
  expect_golden("transitions.txt", text);
}

}  // namespace
}  // namespace pgdba::sim
