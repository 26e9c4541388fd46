#include "cascades.h"

#include <algorithm>

#include "ha/replica/topology.h"
#include "model/tags.h"
#include "world.h"

namespace pgdba::sim {

void draw_cascades(Plan& plan) {
  Random random(plan.seed * 0x9E3779B97F4A7C15ull + 0x63617363);
  if (plan.focus == "g9") plan.tags.front().other["nostream"] = "true";
  const bool drawn = random.chance(0.25);
  if (plan.focus.empty() ? !drawn : plan.focus != kCascadeFocus && plan.focus != "r5") return;
  const size_t count = plan.tags.size();
  for (size_t i = 0; i < count; ++i) {
    plan.tags[i].clonefrom = random.chance(0.4);
    // The last member always has a relay. Others can also name the first leader or an absent member, or close a cycle.
    const size_t relay = i + 1 == count ? i - 1 : random.below(count + 1);
    if (random.chance(0.4) || i + 1 == count) {
      plan.tags[i].other["replicatefrom"] = fmt::format("\"{}\"", static_cast<char>('a' + relay));
    }
  }
  if (random.chance(0.2) && std::ranges::count_if(plan.tags, model::may_be_synchronous) > 2) {
    plan.tags[random.below(count)].other["nostream"] = "true";
  }
}

std::string misplaced_standby(World& world, int member) {
  const Node& node = world.node(member);
  const model::ClusterView& state = world.etcd.state();
  const bool listed = state.sync && state.sync->value.standbys.contains(node.name);
  if (model::is_nostream(node.tags)) {
    const bool placed = node.pg.loaded().upstream == model::PgConfig::Upstream::archive && !listed;
    return placed ? "" : node.name + " does not follow the archive";
  }
  const std::vector<std::string> relays = ha::relay_chain(state, node.name, node.tags).relays;
  int source = relays.empty() ? world.leader() : world.find(relays.front());
  const bool needed = state.config && ha::needs_direct_stream(state, state.config->value, node.name, node.tags);
  if (needed || model::is_nostream(world.node(source).tags)) source = world.leader();
  if (!node.pg.streams_from(source)) return fmt::format("{} does not stream from {}", node.name, world.name(source));
  return listed && source != world.leader() ? node.name + " cascades but is in the sync set" : "";
}

}  // namespace pgdba::sim
