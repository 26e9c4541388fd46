// The roles and the faults from which scenes are composed. `l` is the leader; `b` and `c` are its replicas, in random
// order.
#pragma once

#include <algorithm>
#include <functional>
#include <utility>

#include "world.h"

namespace pgdba::sim {

struct SceneBase {
  SceneBase(World& world, uint64_t seed, int leader) : w(world), dice(seed), l(leader) {
    b = (l + 1) % 3;
    c = (l + 2) % 3;
    if (dice.chance(0.5)) std::swap(b, c);
    ttl = w.ttl_now();
    timeout = std::clamp<Duration>(ttl / 3, 300ms, 3s);  // of a transaction, as the shell waits
  }

  void later(Duration delay, Events::Fn fn) {
    w.events.after(delay, [&world = w, fn = std::move(fn)] {
      if (!world.healing()) fn();
    });
  }
  void cut(int x, int y, Duration length) {
    for (auto [from, to] : {std::pair(x, y), std::pair(y, x)}) {
      w.network.cut(from, to);
      w.events.after(length, [&world = w, from, to] { world.network.join(from, to); });
    }
  }
  void cut_etcd(int x, Duration length) { cut(x, w.network.etcd(), length); }
  // Both ends receive resets, until end_reject().
  void reject(int x, int y) {
    for (auto [from, to] : {std::pair(x, y), std::pair(y, x)}) {
      w.network.cut(from, to);
      w.network.reject(from, to);
      w.node(from).pg.reset_connections(to);
    }
  }
  static void end_reject(World& w, int x, int y) {
    for (auto [from, to] : {std::pair(x, y), std::pair(y, x)}) {
      w.network.join(from, to);
      w.network.accept(from, to);
    }
  }
  void power_off(int x, Duration length) {
    w.node(x).power_off();
    w.events.after(length, [&node = w.node(x)] { node.power_on(); });
  }
  void hold(std::function<bool(const EtcdRequest&)> match, Duration delay, std::function<void()> caught = {}) {
    w.etcd.hold({std::move(match), delay, std::move(caught)});
  }
  void count(int n) {
    model::DynamicConfig config = w.etcd.state().config->value;
    config.synchronous_node_count = n;
    w.etcd.put_config(config);
  }
  void delete_leader() { w.etcd.delete_key({model::KeyKind::leader, {}}); }

  World& w;
  Random dice;
  int l = 0;
  int b = 0;
  int c = 0;
  Duration ttl{};
  Duration timeout{};
};

}  // namespace pgdba::sim
