// Scripted scenarios in which every situation occurs. The changes of situation are recorded for each group of
// scenarios, and tests/states_test.py draws one diagram per group in docs/states.md.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <span>

#include "sim/loss.h"
#include "sim/older_copies.h"
#include "unit/golden.h"
#include "unit/sim/story.h"

namespace pgdba::sim {
namespace {

using ha::Situation;
using Transitions = std::set<std::pair<Situation, Situation>>;

struct Scenario {
  std::string_view name;
  Situation reaches;                          // The scenario fails unless this situation occurs.
  std::string_view script;                    // The lines of a story (story.h), separated by semicolons.
  void (*adjust_plan)(Plan&) = nullptr;       // By default, a leads and b and c follow.
  bool ha::Rules::* disabled_rule = nullptr;  // If set, the scenario is omitted from the golden file.
};

void start_without_data(Plan& plan) {
  plan.fresh = true;
}

void fail_first_bootstrap(Plan& plan) {
  plan.fresh = true;
  plan.failing_bootstraps = 1;
}

constexpr Scenario kStartupScenarios[] = {
    {"bootstrap", Situation::becomes_primary, "until settled", start_without_data},
    {"failed bootstrap", Situation::bootstrap_failed, "until settled", fail_first_bootstrap},
    {"adoption of an existing server", Situation::leads,
     "cluster: all hosts down; wait 1s; a: power back; a: existing server starts; until a leads", start_without_data},
    {"shutdown before adoption", Situation::leaves_newcomer,
     "cluster: all hosts down; wait 1s; a: power back; a: existing server starts; "
     "until a says creating a new cluster; a: agent stopped; wait 5s",
     start_without_data},
    {"agent restart", Situation::waits_for_etcd, "a: agent killed; wait 2s; b: agent killed; wait 2s; until settled"},
    {"reboot of the leader", Situation::returns, "a: power lost; a: power back; until settled"},
};

constexpr Scenario kMaintenanceScenarios[] = {
    {"restart", Situation::restarts, "a: restart asked; wait 5s; until settled"},
    {"switchover", Situation::hands_over, "b: switchover to it asked; until b leads; until settled"},
    {"shutdown", Situation::shuts_down, "a: agent stopped; wait 10s"},
    {"maintenance mode", Situation::paused, "cluster: pause; wait 2s; cluster: resume; until settled"},
};

constexpr Scenario kServerFailureScenarios[] = {
    {"crash", Situation::crashed, "a: postmaster killed; wait 5s; until settled"},
    {"host failure", Situation::frozen, "a: power lost; wait 15s"},
    {"hung disk", Situation::cannot_serve, "a: disk hangs for 25s; wait 30s; until settled"},
    {"refused agent", Situation::refuses_agent, "a: agent refused for 5s; wait 10s; until settled"},
};

constexpr Scenario kPartitionScenarios[] = {
    {"leader cut off from the replicas", Situation::demotes,
     "a: cut off from the members; wait 30s; a: reachable again; until settled"},
    {"leader cut off from etcd", Situation::reacquires_key,
     "a: cut off from etcd; wait 30s; a: reachable again; until settled"},
    {"isolated leader", Situation::serves_reads, "a: cut off; wait 30s; a: reachable again; until settled"},
};

constexpr Scenario kLeaderKeyScenarios[] = {
    {"deleted leader key", Situation::reacquires_key, "cluster: leader key deleted; wait 2s; until settled"},
    {"overwritten leader key", Situation::lost_key, "a: written to the leader key; wait 5s; until settled"},
    {"leader key of another member", Situation::superseded, "b: written to the leader key; wait 100ms", nullptr,
     &ha::Rules::w11_stop_at_other_owner},
    {"leader key adopted by name", Situation::readopts_by_name, "a: agent killed; wait 2s", nullptr,
     &ha::Rules::l5_readopt_by_lease},
};

constexpr Scenario kEtcdDataLossScenarios[] = {
    {"wiped etcd", Situation::etcd_replaced, "cluster: etcd wiped; wait 5s; until settled"},
    {"wiped etcd after a PANIC", Situation::wrote_keys_only, "a: PANIC; cluster: etcd wiped; wait 5s; until settled"},
    {"manual recovery", Situation::ordered_to_lead,
     "cluster: all hosts down and etcd wiped; a: power back; b: power back; wait 5s; a: recovery requested; "
     "until a leads"},
    {"older copies of two servers", Situation::keeps_writes, "cluster: older majority restored; wait 40s"},
};

constexpr Scenario kStandbyClusterScenarios[] = {
    {"demotion", Situation::demotes_cluster, "cluster: remote primary set; wait 10s"},
    {"failure of the standby leader", Situation::standby_cluster,
     "cluster: remote primary set; wait 10s; a: power lost; wait 20s"},
    {"promotion", Situation::standby_leader,
     "cluster: remote primary set; wait 10s; cluster: remote primary removed; wait 5s; until settled"},
};

// The titles are the headings of the diagrams.
constexpr std::pair<std::string_view, std::span<const Scenario>> kScenarioGroups[] = {
    {"Startup", kStartupScenarios},
    {"Maintenance", kMaintenanceScenarios},
    {"Server failures", kServerFailureScenarios},
    {"Network partitions", kPartitionScenarios},
    {"Loss of the leader key", kLeaderKeyScenarios},
    {"Loss of etcd's data", kEtcdDataLossScenarios},
    {"Standby clusters", kStandbyClusterScenarios},
};

void cut_both_directions(World& world, int member, int place) {
  world.network.cut(member, place);
  world.network.cut(place, member);
}

void set_remote_primary(World& world, bool configured) {
  model::DynamicConfig config = world.etcd.state().config->value;
  config.standby_cluster.reset();
  if (configured) config.standby_cluster.emplace();
  world.etcd.put_config(config);
}

void add_scenario_events(Story& story) {
  story.on("all hosts down", [](World& w, int) {
    for (int member = 0; member < w.plan.members; ++member) w.node(member).power_off();
  });
  story.on("existing server starts", [](World& w, int m) { w.node(m).run_server_of_before(); });
  story.on("disk hangs for 25s", [](World& w, int m) { w.node(m).pg.hang_disk(25s); });
  story.on("agent refused for 5s", [](World& w, int m) { w.node(m).refuses_agent_until = w.events.now() + 5s; });
  story.on("PANIC", [](World& w, int m) {
    w.node(m).pg.crash_backend();
    w.node(m).pg.exit_after_panic = true;
  });
  story.on("cut off from etcd", [](World& w, int m) { cut_both_directions(w, m, w.network.etcd()); });
  story.on("cut off from the members", [](World& w, int m) {
    for (int other = 0; other < w.plan.members; ++other) {
      if (other != m) cut_both_directions(w, m, other);
    }
  });
  story.on("written to the leader key", [](World& w, int m) { w.etcd.put({model::KeyKind::leader, {}}, w.name(m)); });
  story.on("all hosts down and etcd wiped", [](World& w, int) { stop_all_without_etcd(w); });
  story.on("older majority restored", [](World& w, int) { restore_older_majority(w, Random(1)); });
  story.on("recovery requested", [](World& w, int m) { w.node(m).shell->request(ha::Request::Kind::recover); });
  story.on("remote primary set", [](World& w, int) { set_remote_primary(w, true); });
  story.on("remote primary removed", [](World& w, int) { set_remote_primary(w, false); });
}

bool occurs_in(const Transitions& transitions, Situation situation) {
  return std::ranges::any_of(transitions,
                             [&](const auto& each) { return each.first == situation || each.second == situation; });
}

Transitions run_scenario(const Scenario& scenario) {
  SCOPED_TRACE(scenario.name);
  ha::Rules rules;
  if (scenario.disabled_rule != nullptr) rules.*scenario.disabled_rule = false;
  const auto prepare = [&](Plan& plan) {
    plan.ttl = 10s;
    plan.failure_timeout = 1500ms;
    if (scenario.adjust_plan != nullptr) scenario.adjust_plan(plan);
  };
  Story story(prepare, rules);
  add_scenario_events(story);
  World& world = story.world();
  if (!world.plan.fresh) story.run("wait 6s");  // The replica lease takes effect.
  world.transitions.clear();

  std::string script(scenario.script);
  std::ranges::replace(script, ';', '\n');
  const std::string transcript = story.run(script);
  if (scenario.disabled_rule == nullptr) {  // Without the rule, a checker can report a violation.
    EXPECT_EQ(transcript.find("\n! "), std::string::npos) << transcript;
  }
  EXPECT_TRUE(occurs_in(world.transitions, scenario.reaches)) << name_of(scenario.reaches) << "\n" << transcript;
  return world.transitions;
}

// The enumerators are consecutive, and name_of() is empty for any other value.
std::vector<Situation> all_situations() {
  std::vector<Situation> situations;
  for (int value = 0; !name_of(static_cast<Situation>(value)).empty(); ++value) {
    situations.push_back(static_cast<Situation>(value));
  }
  return situations;
}

TEST(Transitions, CoverEverySituationAndMatchTheGoldenFile) {
  Transitions all;
  std::string text;
  for (const auto& [title, scenarios] : kScenarioGroups) {
    Transitions recorded;
    std::vector<std::string_view> names;
    for (const Scenario& scenario : scenarios) {
      const Transitions transitions = run_scenario(scenario);
      all.insert(transitions.begin(), transitions.end());
      if (scenario.disabled_rule != nullptr) continue;
      recorded.insert(transitions.begin(), transitions.end());
      names.push_back(scenario.name);
    }
    text += fmt::format("# {}: {}\n", title, fmt::join(names, ", "));
    for (const auto& [from, to] : recorded) text += fmt::format("{} --> {}\n", name_of(from), name_of(to));
  }
  for (const Situation situation : all_situations()) {
    EXPECT_TRUE(occurs_in(all, situation)) << "no scenario reaches the situation " << name_of(situation);
  }
  expect_golden("transitions.txt", text);
}

}  // namespace
}  // namespace pgdba::sim
