#include "focus.h"

#include <array>
#include <map>
#include <string>

#include "patroni.h"

namespace pgdba::sim {

namespace {

using Kind = Fault::Kind;
using model::SyncMode;

struct Recipe {
  SyncMode mode = SyncMode::quorum;
  std::vector<Kind> kinds;
  Duration mean = 1500ms;  // between two faults
  void (*tune)(Plan&, Random&) = nullptr;
};

void faster_clients(Plan& plan) {
  plan.think = 15ms;
  plan.writers = 4;
  plan.direct_writers = 3;
}

// Nothing goes wrong by itself: the scene is the whole fault.
void calm(Plan& plan, Random&) {
  faster_clients(plan);
  plan.latency_high = 2ms;
  plan.watch_lag = 20ms;
  plan.disk = 2ms;
  plan.slow_message = plan.lost_request = plan.lost_answer = plan.late_request = plan.drift = 0;
  plan.slow_reload = plan.slow_obey = plan.slow_kill = plan.slow_exhaust = plan.slow_reply = plan.long_statement = 0;
  plan.old_minor = plan.strict = false;
}

void calm_and_long(Plan& plan, Random& random) {
  calm(plan, random);
  plan.ttl = 5s;
}

void with_replica_lease(Plan& plan, Random& random) {
  calm(plan, random);
  plan.ttl = 10s;
  plan.failure_timeout = 1500ms;
  plan.think = 50ms;
  plan.poolers = plan.pooled_writers = 1;
}

void with_two_members(Plan& plan, Random& random) {
  plan.members = 2;
  plan.ttl = 10s;
  plan.failure_timeout = random.chance(0.5) ? 500ms : 1500ms;
  plan.sole_standby_timeout = 2 * plan.failure_timeout;
  plan.strict = false;
}

template <int TtlSeconds>
void with_failsafe(Plan& plan, Random& random) {
  calm(plan, random);
  plan.ttl = std::chrono::seconds(TtlSeconds);
  plan.failsafe = true;
  plan.think = 50ms;
}

void with_open_transactions(Plan& plan, Random& random) {
  calm(plan, random);
  plan.long_statement = 0.3;
}

void with_patroni(Plan& plan, Random& random) {
  calm(plan, random);
  plan.think = 40ms;
  plan.latency_high = 15ms;
  plan.slow_exhaust = plan.slow_obey = 0.2;
  if (plan.focus != kPatroniFocus) return;
  plan.members = static_cast<int>(random.between(3, 5));
  plan.mode = std::array{SyncMode::quorum, SyncMode::quorum, SyncMode::priority, SyncMode::off}[random.below(4)];
  plan.watch_lag = draw(random, 20ms, 300ms);
  plan.lost_request = plan.lost_answer = plan.late_request = random.chance(0.5) ? 0.02 : 0;
}

const Recipe kMixedCluster{SyncMode::quorum,
                           {Kind::switchover, Kind::switchover, Kind::power_loss, Kind::kill_everything, Kind::kill_postmaster, Kind::kill_agent,
                            Kind::stop_agent, Kind::cut_members, Kind::isolate_member, Kind::cut_etcd, Kind::crash_after_promotion, Kind::slow_watch,
                            Kind::scene, Kind::scene},
                           2s, with_patroni};

const std::map<std::string_view, Recipe> kRecipes = {
    {kPatroniFocus, kMixedCluster},
    {kPairFocus, {SyncMode::quorum,
                  {Kind::cut_members, Kind::cut_members, Kind::isolate_member, Kind::power_loss, Kind::kill_agent, Kind::freeze_agent, Kind::cut_etcd,
                   Kind::slow_watch, Kind::kill_postmaster, Kind::block_incoming},
                  4s, with_two_members}},
    {"m1", {SyncMode::quorum, {Kind::scene}, 12s, with_patroni}},
    {"m2", {SyncMode::quorum, kMixedCluster.kinds, 1s, with_patroni}},
    {"m3", {SyncMode::quorum, {Kind::switchover, Kind::cut_members}, 700ms, with_patroni}},
    {"w15", {SyncMode::priority, {Kind::scene}, 4s, calm}},
    {"q1", {SyncMode::quorum, {Kind::scene}, 12s, with_replica_lease}},
    {"q2", {SyncMode::quorum, {Kind::scene}, 12s, with_replica_lease}},
    {"q3", {SyncMode::quorum, {Kind::scene}, 12s, with_replica_lease}},
    {"q4", {SyncMode::quorum, {Kind::scene}, 12s, with_replica_lease}},
    {"q5", {SyncMode::quorum, {Kind::scene}, 12s, with_replica_lease}},
    {"q6", {SyncMode::quorum, {Kind::scene}, 12s, with_replica_lease}},
    {"q7", {SyncMode::quorum, {Kind::scene}, 12s, with_replica_lease}},
    {"f1", {SyncMode::off, {Kind::failsafe_outage}, 12s, with_failsafe<2>}},
    {"f2", {SyncMode::off, {Kind::failsafe_outage}, 12s, with_failsafe<5>}},
    {"f3", {SyncMode::off, {Kind::failsafe_outage}, 12s, with_failsafe<3>}},
    {"f4", {SyncMode::off, {Kind::failsafe_outage}, 12s, with_failsafe<3>}},
    {"f5", {SyncMode::off, {Kind::failsafe_outage}, 12s, with_failsafe<5>}},
    {"f6", {SyncMode::quorum, {Kind::failsafe_outage}, 12s, with_failsafe<5>}},
    {"t1", {SyncMode::quorum, {Kind::scene}, 4s, with_open_transactions}},
    {"t2", {SyncMode::quorum, {Kind::scene}, 4s, calm}},
    {"t3", {SyncMode::quorum, {Kind::kill_everything, Kind::crash_backend}, 3s, with_open_transactions}},
    {"t4", {SyncMode::quorum, {Kind::kill_everything, Kind::crash_backend}, 3s, with_open_transactions}},
    {"w1", {SyncMode::quorum, {Kind::scene}, 4s, calm_and_long}},
    {"w2", {SyncMode::quorum, {Kind::scene}, 4s, calm_and_long}},
    {"w4", {SyncMode::quorum, {Kind::scene}, 4s,
            [](Plan& plan, Random& random) {
              calm(plan, random);
              plan.slow_obey = 1;
              plan.slow_obey_max = 1500ms;
            }}},
    {"w6", {SyncMode::quorum, {Kind::scene}, 4s, calm}},
    {"w9", {SyncMode::quorum, {Kind::scene}, 4s, calm}},
    {"w11", {SyncMode::quorum, {Kind::scene}, 4s,
             [](Plan& plan, Random& random) {
               calm(plan, random);
               plan.readers = 6;
               plan.ttl = 10s;
             }}},
    {"w14", {SyncMode::quorum, {Kind::scene}, 4s, calm_and_long}},
    {"l3", {SyncMode::quorum, {Kind::scene}, 4s, calm}},
    {"r6", {SyncMode::quorum, {Kind::scene}, 12s, calm}},
    {"r7", {SyncMode::quorum, {Kind::scene}, 8s, calm}},
    {"l5", {SyncMode::quorum, {Kind::scene}, 4s, calm}},
    {"l7", {SyncMode::quorum, {Kind::scene}, 6s,
            [](Plan& plan, Random& random) {
              calm(plan, random);
              plan.ttl = 10s;
            }}},
    {"l8", {SyncMode::off, {Kind::scene}, 10s, calm_and_long}},
    {"l9", {SyncMode::off, {Kind::scene}, 30s, calm_and_long}},
    {"l6", {SyncMode::quorum, {Kind::power_loss}, 8s, calm}},
    {"c1", {SyncMode::quorum, {Kind::kill_agent}, 15s, calm}},
    {"c2", {SyncMode::quorum, {Kind::kill_agent}, 15s,
            [](Plan& plan, Random& random) {
              calm(plan, random);
              plan.think = 1s;  // the remote primary writes more
            }}},
    {"c3", {SyncMode::quorum, {Kind::kill_agent}, 15s, calm}},
    {"c4", {SyncMode::quorum, {Kind::kill_agent}, 15s, calm}},
    {"c5", {SyncMode::quorum, {Kind::kill_agent}, 15s, calm}},
    {"c6", {SyncMode::quorum, {Kind::kill_agent}, 15s,
            [](Plan& plan, Random& random) {
              calm(plan, random);
              plan.readers = 6;
            }}},
    {"c7", {SyncMode::quorum, {Kind::kill_agent}, 15s, calm}},
    {"d1", {SyncMode::quorum, {Kind::scene}, 10s, calm}},
    {"d2", {SyncMode::quorum, {Kind::scene}, 10s, calm}},
    {"d5", {SyncMode::quorum, {Kind::scene}, 10s, calm}},
    {"d6", {SyncMode::quorum, {Kind::scene}, 10s, calm}},
    {"h6", {SyncMode::quorum, {Kind::older_copies}, {},
            [](Plan& plan, Random& random) {
              calm(plan, random);
              plan.misread = 0;  // a member that cannot read its data counts as one that returns later (R8)
            }}},
    {"r8", {SyncMode::quorum, {Kind::older_majority}, {}, calm}},
    {"r9", {SyncMode::quorum, {Kind::older_voters}, {}, calm}},
    {"h2", {SyncMode::quorum, {Kind::scene}, 4s, calm}},
    {"s1", {SyncMode::quorum, {Kind::scene}, 4s, calm}},
    {"y1", {SyncMode::quorum, {Kind::scene}, 4s, calm}},
    {"y4", {SyncMode::quorum, {Kind::scene}, 4s, calm_and_long}},
    {"r2", {SyncMode::quorum, {Kind::scene}, 4s, calm}},
    {"w3", {SyncMode::quorum, {Kind::delete_leader_key, Kind::cut_etcd, Kind::freeze_agent, Kind::revoke_lease}, 2s,
            [](Plan& plan, Random&) {
              faster_clients(plan);
              plan.slow_obey = 0.8;
              plan.slow_obey_max = 2s;
            }}},
    {"w5", {SyncMode::quorum, {Kind::change_count, Kind::change_count, Kind::swap_faults, Kind::kill_everything, Kind::delete_leader_key, Kind::power_loss}, 1s,
            [](Plan& plan, Random& random) {
              faster_clients(plan);
              plan.members = 4 + static_cast<int>(random.below(2));
            }}},
    {"w7", {SyncMode::quorum, {Kind::kill_everything, Kind::crash_after_promotion, Kind::delete_leader_key, Kind::crash_after_promotion}, 2s,
            [](Plan& plan, Random&) { faster_clients(plan); }}},
    {"w8", {SyncMode::quorum, {Kind::kill_everything, Kind::delete_leader_key, Kind::power_loss, Kind::cut_members}, 1500ms,
            [](Plan& plan, Random&) {
              faster_clients(plan);
              plan.members = 4;
              plan.node_count = 1;
              plan.tags.assign(4, {});
              plan.tags[3].nofailover = true;
              plan.latency_high = 15ms;
            }}},
    {"w12", {SyncMode::quorum, {Kind::reject_members}, 1s, [](Plan& plan, Random&) { plan.watch_lag = 200ms; }}},
    {"w13", {SyncMode::quorum, {Kind::etcd_restore, Kind::delete_leader_key, Kind::reject_members, Kind::kill_agent, Kind::kill_everything}, 1500ms,
             [](Plan& plan, Random&) { faster_clients(plan); }}},
    {"l1", {SyncMode::off, {Kind::etcd_lies}, 6s, [](Plan& plan, Random&) { faster_clients(plan); }}},
    {"l2", {SyncMode::off, {Kind::change_ttl, Kind::cut_etcd, Kind::cut_etcd, Kind::isolate_member}, 1500ms,
            [](Plan& plan, Random&) {
              faster_clients(plan);
              plan.slow_message = 0.3;
              plan.slow_message_max = 700ms;
            }}},
    {"g1", {SyncMode::off, {Kind::kill_postmaster}, 3s,
            [](Plan& plan, Random&) {
              faster_clients(plan);
              plan.slow_kill = 1.0;
              plan.slow_kill_max = 4s;
              plan.long_statement = 0.5;
            }}},
    {"g2", {SyncMode::off, {Kind::start_outside}, 5s, [](Plan& plan, Random&) { faster_clients(plan); }}},
    {"g7", {SyncMode::quorum, {Kind::scene}, 10s,
            [](Plan& plan, Random& random) {
              calm(plan, random);
              plan.readers = 6;
            }}},
    {"g8", {SyncMode::quorum, {Kind::scene}, 10s,
            [](Plan& plan, Random& random) {
              calm(plan, random);
              plan.readers = 6;
            }}},
    {"g9", {SyncMode::quorum, {Kind::isolate_member, Kind::power_loss}, 4s,
            [](Plan& plan, Random& random) {
              calm(plan, random);
              plan.readers = 6;
            }}},
    {"r5", {SyncMode::quorum, {Kind::switchover, Kind::power_loss}, 6s, calm}},
    {"g4", {SyncMode::quorum, {Kind::kill_postmaster, Kind::crash_backend, Kind::cut_members, Kind::stop_outside, Kind::isolate_member, Kind::power_loss}, 1500ms,
            [](Plan& plan, Random&) {
              faster_clients(plan);
              plan.readers = 6;
              plan.latency_high = 15ms;
            }}},
    {"k1", {SyncMode::quorum, {Kind::power_loss, Kind::kill_postmaster, Kind::switchover, Kind::cut_members, Kind::kill_agent}, 2s,
            [](Plan& plan, Random&) { plan.scripts = true; }}},
    {"k2", {SyncMode::quorum, {Kind::power_loss, Kind::switchover, Kind::cut_etcd, Kind::pause_cluster, Kind::kill_agent}, 3s,
            [](Plan& plan, Random&) { plan.watchdog = true; }}},
    {"h1", {SyncMode::quorum, {Kind::kill_postmaster, Kind::crash_backend, Kind::cut_members}, 1500ms,
            [](Plan& plan, Random&) {
              faster_clients(plan);
              plan.latency_high = 15ms;
            }}},
    {"h3", {SyncMode::quorum, {Kind::crash_backend, Kind::isolate_member, Kind::cut_members, Kind::power_loss}, 1s,
            [](Plan& plan, Random&) {
              faster_clients(plan);
              plan.readers = 6;
              plan.latency_high = 15ms;
            }}},
    {"h4", {SyncMode::quorum, {Kind::lose_cache, Kind::panic_fsync, Kind::crash_backend}, 3s, [](Plan& plan, Random&) { faster_clients(plan); }}},
    {"y2", {SyncMode::quorum, {Kind::swap_faults, Kind::power_loss, Kind::change_count, Kind::cut_members}, 1200ms,
            [](Plan& plan, Random&) {
              faster_clients(plan);
              plan.latency_high = 15ms;
              plan.slow_reload = 0.4;
            }}},
    {"y3", {SyncMode::quorum, {Kind::swap_faults, Kind::busy_checkpointer, Kind::busy_checkpointer, Kind::kill_everything}, 1200ms,
            [](Plan& plan, Random&) {
              faster_clients(plan);
              plan.strict = false;
              plan.ttl = 2s;
              plan.old_minor = true;
            }}},
    {"y6", {SyncMode::quorum, {Kind::crash_after_promotion, Kind::power_loss, Kind::kill_everything, Kind::isolate_member}, 1200ms,
            [](Plan& plan, Random&) {
              faster_clients(plan);
              plan.direct_writers = 8;
              plan.old_minor = true;
            }}},
    {"r1", {SyncMode::quorum, {Kind::crash_after_promotion, Kind::power_loss, Kind::kill_everything, Kind::delete_leader_key}, 1200ms,
            [](Plan& plan, Random&) { faster_clients(plan); }}},
    {"r3", {SyncMode::quorum, {Kind::kill_everything, Kind::isolate_member, Kind::cut_members, Kind::power_loss}, 1500ms,
            [](Plan& plan, Random&) {
              faster_clients(plan);
              plan.latency_high = 15ms;
            }}},
    {"r4", {SyncMode::quorum, {Kind::crash_after_promotion, Kind::power_loss, Kind::kill_everything, Kind::delete_leader_key}, 1200ms,
            [](Plan& plan, Random&) { faster_clients(plan); }}},
};

}  // namespace

const std::vector<Focus>& focuses() {
  static const std::vector<Focus> all = {
      {"w1", 20}, {"w2", 20},  {"w3", 20}, {"w4", 20},  {"w5", 60},  {"w6", 20}, {"w7", 20},  {"w8", 60}, {"w9", 20}, {"w11", 20},
      {"w12", 20}, {"w13", 600}, {"w14", 20}, {"l1", 20}, {"l2", 20}, {"l3", 20}, {"l5", 20}, {"l7", 20}, {"l8", 20}, {"l9", 20}, {"g1", 20},  {"g2", 20}, {"g4", 20}, {"g7", 20}, {"g8", 20},
      {"h1", 20}, {"h2", 20},  {"h3", 60}, {"h4", 60},  {"y1", 20}, {"y2", 600, false, 168}, {"y3", 200}, {"y4", 20}, {"y6", 60}, {"r1", 20}, {"r2", 20},
      {"k1", 20}, {"k2", 20},
      {"r3", 20, true}, {"r4", 60, true}, {"s1", 20}, {"l6", 20}, {"d1", 20}, {"d2", 20}, {"d5", 20}, {"d6", 20},
      {"h6", 20}, {"r8", 20}, {"r9", 20},
      {"c1", 40}, {"c2", 40}, {"c3", 60}, {"c4", 40}, {"c5", 100}, {"c6", 40}, {"c7", 100},
      {"q1", 40}, {"q2", 40}, {"q3", 40}, {"q4", 40}, {"q5", 40}, {"q6", 40}, {"q7", 40},
      {"f1", 20}, {"f2", 20}, {"f3", 20}, {"f4", 20}, {"f5", 20}, {"f6", 20},
      {"m1", 40}, {"m2", 200}, {"m3", 60}, {"w15", 20},
      {"g9", 40}, {"r5", 40, true}, {"r6", 40, true}, {"r7", 20, true},
      {"t1", 60}, {"t2", 60}, {"t3", 20}, {"t4", 20},
  };
  return all;
}

void apply_focus(Plan& plan, Random& random) {
  auto found = kRecipes.find(plan.focus);
  if (found == kRecipes.end()) return;
  const Recipe& recipe = found->second;
  plan.members = 3;
  plan.mode = recipe.mode;
  plan.fresh = false;
  plan.ttl = random.chance(0.5) ? 2s : 3s;
  plan.node_count = 1;
  plan.job_failure = 0;
  if (recipe.tune != nullptr) recipe.tune(plan, random);
  if (plan.tags.size() != static_cast<size_t>(plan.members) || plan.focus != "w8") {
    plan.tags.assign(static_cast<size_t>(plan.members), {});
  }
  plan.length = 40s;
  Time at = 2s;
  if (recipe.mean == Duration{}) return plan.faults.push_back({at, recipe.kinds.front(), random.next()});  // only once
  while (true) {
    at += draw(random, 10ms, recipe.mean * 2);
    if (at > plan.length - 1s) return;
    plan.faults.push_back({at, recipe.kinds[random.below(recipe.kinds.size())], random.next()});
  }
}

}  // namespace pgdba::sim
