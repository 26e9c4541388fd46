#include "failsafe.h"

#include <algorithm>

#include "world.h"

namespace pgdba::sim {

namespace {

// A leader L and two other members, B and C. With two members, B is C.
class FailsafeScene {
 public:
  FailsafeScene(World& world, uint64_t dice) : w_(world), dice_(dice), l_(world.leader()), ttl_(world.ttl_now()) {
    b_ = (l_ + 1) % w_.plan.members;
    c_ = (l_ + w_.plan.members - 1) % w_.plan.members;
  }

  void play() {
    static const std::map<std::string_view, void (FailsafeScene::*)()> kScenes = {
        {"f1", &FailsafeScene::restart_after_consent},   {"f2", &FailsafeScene::partition_after_consent},
        {"f3", &FailsafeScene::unlisted_member_returns}, {"f4", &FailsafeScene::key_write_is_unanswered},
        {"f5", &FailsafeScene::leave_etcd_to_c},         {"f6", &FailsafeScene::replaced_leader_returns}};
    const auto scene = kScenes.find(w_.plan.focus);
    if (scene == kScenes.end()) return random_outage();
    if (w_.settled()) (this->*scene->second)();
  }

 private:
  void later(Duration delay, Events::Fn fn) {
    w_.events.after(delay, [this, fn = std::move(fn)] {
      if (!w_.healing()) fn();
    });
  }
  void cut(int one, int other, Duration length) {
    w_.network.cut(one, other);
    w_.network.cut(other, one);
    later(length, [this, one, other] {
      w_.network.join(one, other);
      w_.network.join(other, one);
    });
  }
  void cut_etcd(int member, Duration length) { cut(member, w_.network.etcd(), length); }
  void isolate_leader(Duration length) {
    cut(l_, b_, length);
    cut(l_, c_, length);
  }
  void set_ttl(Duration ttl) {
    model::DynamicConfig config = w_.etcd.state().config->value;
    config.timings = {ttl, ttl / 3, ttl / 3};
    w_.etcd.put_config(config);
  }

  void random_outage() {
    const Duration length = draw(dice_, ttl_, ttl_ * 5);
    const uint64_t kind = dice_.below(8);
    w_.note("fault: failsafe outage {} of {} for {} ms", kind, w_.name(l_), to_ms(length));
    if (kind == 0) return unlisted_member_returns();
    if (kind == 1) return key_write_is_unanswered();
    if (kind == 2) {
      w_.etcd.begin_stall();
      later(length, [this] { w_.etcd.end_stall(); });
    } else {
      cut_etcd(l_, length);
      for (int member = 0; member < w_.plan.members; ++member) {
        if (member != l_ && (kind == 3 || dice_.chance(0.2))) cut_etcd(member, length);
      }
    }
    if (dice_.chance(0.3)) later(draw(dice_, 10ms, length), [this] { w_.node(b_).kill_agent(100ms); });
    if (dice_.chance(0.3)) later(draw(dice_, 10ms, length), [this] { isolate_leader(ttl_ * 2); });
  }

  // B restarts under a shorter ttl than the one for which it has consented.
  void restart_after_consent() {
    set_ttl(10s);
    later(2s, [this] { cut_etcd(l_, 30s); });
    later(14s, [this] {
      set_ttl(ttl_);
      isolate_leader(15s);
      cut(b_, c_, 15s);
      w_.node(b_).kill_agent(100ms);
    });
  }

  // The leader key has long expired when the members lose contact with L.
  void partition_after_consent() {
    cut_etcd(l_, ttl_ * 5);
    later(ttl_ * 3, [this] { isolate_leader(ttl_ * 2); });
  }

  // L and B reach only each other.
  void leave_etcd_to_c() {
    for (const int member : {l_, b_}) {
      if (member == c_) continue;
      cut_etcd(member, ttl_ * 4);
      cut(member, c_, ttl_ * 4);
    }
  }

  void unlisted_member_returns() {
    w_.node(c_).power_off();
    later(ttl_ * 2, [this] {
      leave_etcd_to_c();
      w_.node(c_).power_on();
    });
  }

  // L adds C to the key and never learns that the write was applied.
  void key_write_is_unanswered() {
    w_.node(c_).power_off();
    later(ttl_ * 2, [this] {
      const auto writes_key = [](const EtcdRequest& request) {
        return request.txn.puts.size() == 1 && request.txn.puts[0].key.kind == model::KeyKind::failsafe;
      };
      w_.etcd.hold({writes_key, 100ms, [this] { leave_etcd_to_c(); }});
      w_.node(c_).power_on();
    });
  }

  // A firewall makes the voters replace L. L then reaches them again, but not etcd.
  void replaced_leader_returns() {
    cut_etcd(l_, ttl_ * 4);
    isolate_leader(ttl_ / 3);
    for (const int voter : {b_, c_}) {
      w_.network.reject(voter, l_);
      w_.node(voter).pg.reset_connections(l_);
      w_.node(l_).pg.reset_connections(voter);
      later(ttl_ / 3, [this, voter] { w_.network.accept(voter, l_); });
    }
    later(ttl_ * 3, [this] {
      const Postgres& pg = w_.node(l_).pg;
      if (w_.checkers.newest() == l_ || !pg.postmaster() || !pg.is_primary()) return;
      w_.checkers.violate("B", w_.name(l_) + " is still a primary more than ttl after it was replaced (F6)");
    });
  }

  World& w_;
  Random dice_;
  int l_;
  int b_ = 0;
  int c_ = 0;
  Duration ttl_;
};

}  // namespace

void draw_failsafe(Plan& plan) {
  Random random(plan.seed * 0x9E3779B97F4A7C15ULL + 0x73616665);
  if (plan.focus != kFailsafeFocus && !random.chance(plan.mode == model::SyncMode::off ? 0.6 : 0.25)) return;
  plan.failsafe = true;
  for (auto count = random.between(1, 3); count > 0; --count) {
    plan.faults.push_back({draw(random, 5s, plan.length - 2s), Fault::Kind::failsafe_outage, random.next()});
  }
}

void inject_failsafe_outage(World& world, uint64_t dice) {
  if (world.leader() < 0) return;
  const auto scene = std::make_shared<FailsafeScene>(world, dice);
  world.keep(scene);
  scene->play();
}

void Shell::request_consent(const ha::Action& action, const model::ConsentRequest& request) {
  Node& other = world_.node(world_.find(request.to));
  const auto handle = [&other, request] {
    if (!other.shell || other.shell->core_->consent(request, other.now()) != model::ConsentReply::accepted)
      return false;
    const Duration needed = other.shell->status().failsafe_consent;
    if (other.disk_refuses && other.failsafe_consent < needed) return false;
    other.failsafe_consent = needed;
    other.world.checkers.on_grant(other.world.find(request.leader));
    return true;
  };
  call(other, other.agent, handle, report_once(action, model::kFailsafeRequestTimeout));
}

}  // namespace pgdba::sim
