// A simulated cluster with the timeouts of `pgdba node`. It has two members unless the test changes the plan.
#pragma once

#include "unit/sim/story.h"

namespace pgdba::sim {

class TimedCluster {
 public:
  explicit TimedCluster(const std::function<void(Plan&)>& change = [](Plan&) {})
      : story_([&](Plan& plan) {
          plan.members = 2;
          plan.ttl = 10s;
          plan.failure_timeout = 1500ms;
          plan.sole_standby_timeout = 3s;
          plan.writers = plan.direct_writers = 1;
          change(plan);
          plan.tags.assign(static_cast<size_t>(plan.members), {});
        }) {
    story_.run("wait 31s");  // the first election starts a backoff of 3 * ttl
  }
  TimedCluster(const TimedCluster&) = delete;
  TimedCluster& operator=(const TimedCluster&) = delete;
  ~TimedCluster() { EXPECT_EQ(world().checkers.violation().value_or(Violation{}).text, ""); }

  World& world() { return story_.world(); }
  model::Term term() { return world().etcd.state().term.value().value.term; }
  void wait(Duration time) { world().run_until(world().events.now() + time); }
  void cut(int one, int other) {
    world().network.cut(one, other);
    world().network.cut(other, one);
  }
  void reject(int from, int to) {
    world().network.cut(from, to);
    world().network.reject(from, to);
    world().node(from).pg.reset_connections(to);
  }
  void reject_all() {
    for (int from = 0; from < world().plan.members; ++from) {
      for (int to = 0; to < world().plan.members; ++to) {
        if (from != to) reject(from, to);
      }
    }
  }
  void silence(int member) {
    cut(member, 1 - member);
    cut(member, world().network.etcd());
  }
  bool within(Duration time, const std::function<bool()>& condition) {
    for (const Time end = world().events.now() + time; world().events.now() < end;) {
      world().run_until(world().events.now() + 20ms);
      if (condition()) return true;
    }
    return false;
  }
  // Whether this member begins to commit without a standby within the time.
  bool commits_alone_within(int member, Duration time) {
    return within(time, [&] {
      const auto& sync = world().etcd.state().sync;
      return sync && sync->value.leader == world().name(member) && sync->value.standbys.empty();
    });
  }

 private:
  Story story_;
};

}  // namespace pgdba::sim
