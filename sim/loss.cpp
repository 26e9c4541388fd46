#include "loss.h"

#include <algorithm>

#include "ha/etcd/histories.h"
#include "world.h"

namespace pgdba::sim {

void stop_all_without_etcd(World& world) {
  for (int i = 0; i < world.plan.members; ++i) world.node(i).power_off();
  world.note("fault: the data of etcd is lost while everything is down");
  world.etcd.wipe();
  world.etcd_replaced();
}

void empty_disk(Node& node, bool record_too) {
  node.world.note("fault: {} loses its data directory{}", node.name, record_too ? " and its record" : "");
  node.world.data_destroyed();
  node.pg.dir = {};
  if (!record_too) return;
  node.freeze_record.reset();
  node.cluster_record.reset();
}

namespace {

void lose_etcd_now(World& world, uint64_t seed) {
  Random dice(seed);
  stop_all_without_etcd(world);
  const auto members = static_cast<uint64_t>(world.plan.members);
  const int empty = dice.chance(0.3) ? static_cast<int>(dice.below(members)) : -1;
  const int away = dice.chance(0.4) ? static_cast<int>(dice.below(members)) : -1;
  if (empty >= 0) empty_disk(world.node(empty), dice.chance(0.5));
  for (int i = 0; i < world.plan.members; ++i) {
    // Somebody with data is back before an empty member gives up waiting for one.
    const Duration after = i == away && i != empty ? draw(dice, 5s, 30s) : draw_skewed(dice, 50ms, 5s);
    world.events.after(after, [&node = world.node(i)] { node.power_on(); });
  }
}

}  // namespace

void lose_etcd(World& world, Random& dice) {
  world.when([&world] { return world.may_destroy_data(); },
             [&world, seed = dice.next()] { lose_etcd_now(world, seed); }, 15s);
}

void Operator::discard_kept_writes() {
  const Time now = world_.events.now();
  const int leader = world_.leader();
  if (leader < 0 || !world_.node(leader).pg.is_primary() || now < discarded_at_ + 5s) return;
  for (int member = 0; member < world_.plan.members; ++member) {
    const Node& node = world_.node(member);
    const auto says = [&](const char* text) {
      return node.shell && node.shell->state().find(text) != std::string::npos;
    };
    const bool lost_timeline =
        world_.checkers.has_entrusted_writes(member) && says("does not match the record in etcd");
    if (!lost_timeline && !says("has writes that the leader lacks")) continue;
    if (common_prefix(node.pg.dir.wal, world_.node(leader).pg.dir.wal) == node.pg.dir.wal.size())
      return world_.checkers.violate("D",
                                     node.name + " asks for the operator although the leader has all of its WAL (R8)");
    world_.note("operator: {} is to discard its writes", node.name);
    world_.checkers.release_writes_of(member);
    node.shell->request(ha::Request::Kind::reinitialize);
    discarded_at_ = now;
  }
}

void Operator::look() {
  discard_kept_writes();
  const model::ClusterView& state = world_.etcd.state();
  const Time now = world_.events.now();
  if (state.leader) {
    stuck_since_ = {};
    return;
  }
  if (stuck_since_ == Time{}) stuck_since_ = now;
  if (now < stuck_since_ + 20s) return;
  int best = -1;
  model::Position most;
  for (const auto& [name, word] : state.data) {
    const int member = world_.find(name);
    if (member < 0 || !word.value.position || !world_.node(member).shell) continue;
    if (world_.node(member).shell->state().find("pgdba cluster recover") == std::string::npos) return;
    const auto timeline = word.value.timelines.find(word.value.position->timeline);
    const bool forced = timeline != word.value.timelines.end() && timeline->second.forced;
    if (forced && !ha::conflicting_members(word.value, state.data).empty()) continue;  // see give_up_forced_leader()
    if (best >= 0 && *word.value.position <= most) continue;
    best = member;
    most = *word.value.position;
  }
  if (best < 0) return;
  world_.note("operator: {} is to lead, with the data that it has", world_.name(best));
  world_.node(best).shell->request(ha::Request::Kind::recover);
  stuck_since_ = now;
}

void restore_outdated_etcd(World& world) {
  if (!world.may_destroy_data()) return;
  const int former = world.leader();
  world.etcd.take_snapshot();
  world.node(former).supervised = false;
  world.node(former).shell->request(ha::Request::Kind::shutdown);
  world.events.after(6s, [&world, former] {
    if (world.healing()) return;
    for (int member = 0; member < world.plan.members; ++member) {
      Node& node = world.node(member);
      node.power_off();
      node.supervised = true;
      world.events.after(member == former ? 5s : 200ms, [&node] { node.power_on(); });
    }
    world.etcd.restore();
    world.etcd_replaced();
  });
}

static void continue_with_former_etcd(World& world, int given_up) {
  world.node(given_up).power_off();
  world.checkers.forget_primary();
  world.etcd.restore();
  world.etcd_replaced();
  for (int member = 0; member < world.plan.members; ++member) {
    if (member != given_up) world.node(member).power_on();
  }
  const auto lose_again = [&world] {
    if (world.healing()) return;
    stop_all_without_etcd(world);
    for (int member = 0; member < world.plan.members; ++member) world.node(member).power_on();
  };
  world.when([&world, given_up] { return world.leader() >= 0 && world.leader() != given_up; },
             [&world, lose_again] { world.events.after(3s, lose_again); }, 60s);
}

void give_up_forced_leader(World& world) {
  if (!world.may_destroy_data()) return;
  const int forced = world.leader();
  Node& node = world.node(forced);
  world.etcd.take_snapshot();
  stop_all_without_etcd(world);
  node.power_on();
  world.when([&world] { return !world.etcd.state().data.empty(); },
             [&node] { node.shell->request(ha::Request::Kind::recover); }, 60s);
  world.when([&node] { return node.pg.is_primary(); }, [&world, forced] { continue_with_former_etcd(world, forced); },
             60s);
}

}  // namespace pgdba::sim
