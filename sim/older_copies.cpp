#include "older_copies.h"

#include <algorithm>
#include <functional>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "world.h"

namespace pgdba::sim {

namespace {

struct Disk {
  DataDirectory data;
  std::optional<model::FreezeRecord> freeze_record;
  std::optional<model::ClusterRecord> cluster_record;
};

struct Variant {
  bool with_etcd = false;
  bool newest_is_late = false;
  bool while_running = false;
  bool then_switchover = false;
  bool spares_leader = false;  // with etcd, one member is not restored
};

// Copies every disk, lets the cluster run, stops it and restores some of the copies.
class Restoration {
 public:
  Restoration(World& world, Random dice, Variant variant) : world_(world), dice_(dice), variant_(variant) {}

  void begin() {
    if (variant_.while_running) return when_settled([this] { copy_and_continue(); });
    stop_cluster([this] { copy_and_continue(); });
  }

 private:
  void when_settled(const std::function<void()>& then) {
    world_.when([this] { return world_.may_destroy_data(); }, then, 20s);
  }

  void copy_and_continue() {
    for (int member = 0; member < world_.plan.members; ++member) {
      const Node& node = world_.node(member);
      copies_.push_back({node.pg.dir, node.freeze_record, node.cluster_record});
    }
    if (variant_.with_etcd) world_.etcd.take_snapshot();
    if (!variant_.while_running) start_cluster(-1);
    if (!variant_.then_switchover) return run_and_restore();
    when_settled([this] {
      world_.etcd.put({model::KeyKind::failover, {}}, model::FailoverRequest{world_.name(world_.leader()), {}, {}});
      run_and_restore();
    });
  }

  // R9 does not cover copies from the primary's last two seconds.
  void run_and_restore() {
    const Duration runs = draw(dice_, variant_.while_running ? 2500ms : 1s, 4s);
    world_.events.after(runs, [this] { stop_cluster([this] { restore(); }); });
  }

  bool has_stopped(int member) const { return !world_.node(member).agent.alive() && world_.node(member).pg.all_dead(); }

  void stop_member(int member) {
    Node& node = world_.node(member);
    node.supervised = false;
    if (node.shell) node.shell->request(ha::Request::Kind::shutdown);
  }

  bool others_have_stopped() const {
    for (int member = 0; member < world_.plan.members; ++member) {
      if (member != leader_ && !has_stopped(member)) return false;
    }
    return true;
  }

  // The replicas stop first, as with `pgdba down`, unless they lose power and so remain voters.
  void stop_cluster(const std::function<void()>& then) {
    const auto stop_leader = [this, then] {
      variant_.while_running&& dice_.chance(0.5) ? world_.node(leader_).power_off() : stop_member(leader_);
      world_.when([this] { return has_stopped(leader_); }, then, 20s);
    };
    const auto stop_replicas = [this, stop_leader] {
      leader_ = world_.leader();
      const bool abruptly = dice_.chance(0.5);
      for (int member = 0; member < world_.plan.members; ++member) {
        if (member != leader_) abruptly ? world_.node(member).power_off() : stop_member(member);
      }
      world_.when([this] { return others_have_stopped(); }, stop_leader, 20s);
    };
    when_settled(stop_replicas);
  }

  void start_cluster(int late) {
    for (int member = 0; member < world_.plan.members; ++member) {
      Node& node = world_.node(member);
      node.power_off();
      node.supervised = true;
      world_.events.after(member == late ? draw(dice_, 6s, 12s) : draw(dice_, 1ms, 800ms),
                          [&node] { node.power_on(); });
    }
  }

  void restore_disk(int member) {
    Node& node = world_.node(member);
    const Disk& copy = copies_[static_cast<size_t>(member)];
    world_.note("fault: {} is replaced with an older copy", node.name);
    node.pg.dir = copy.data;
    node.freeze_record = copy.freeze_record;
    node.cluster_record = copy.cluster_record;
  }

  void restore() {
    const int members = world_.plan.members;
    const int replica = (leader_ + 1 + static_cast<int>(dice_.below(static_cast<uint64_t>(members - 1)))) % members;
    const int other = variant_.spares_leader ? leader_ : replica;
    if (variant_.with_etcd) {
      for (int member = 0; member < members; ++member) {
        if (member != other) restore_disk(member);
      }
      world_.etcd.restore();
      world_.etcd_replaced();
      world_.checkers.forget_primary();
    } else {
      restore_disk(dice_.chance(0.7) ? leader_ : other);
      world_.data_destroyed();
    }
    world_.checkers.forget_overwritten_writes();
    if (variant_.newest_is_late) world_.checkers.entrust_writes_to(other);
    start_cluster(variant_.newest_is_late ? other : -1);
  }

  World& world_;
  Random dice_;
  Variant variant_;
  int leader_ = -1;
  std::vector<Disk> copies_;
};

void play(World& world, Random dice, Variant variant) {
  const auto restoration = std::make_shared<Restoration>(world, dice, variant);
  world.keep(restoration);
  restoration->begin();
}

}  // namespace

void restore_older_copies(World& world, Random dice) {
  Variant variant;
  if (dice.chance(0.6)) {
    variant = {.with_etcd = true,
               .while_running = dice.chance(0.5),
               .then_switchover = dice.chance(0.4),
               .spares_leader = dice.chance(0.4)};
  }
  play(world, dice, variant);
}

void restore_older_majority(World& world, Random dice) {
  play(world, dice, {.with_etcd = true, .newest_is_late = true});
}

void restore_older_voters(World& world, Random dice) {
  play(world, dice, {.with_etcd = true, .newest_is_late = true, .while_running = true, .spares_leader = true});
}

}  // namespace pgdba::sim
