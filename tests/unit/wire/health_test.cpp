#include "wire/health.h"

#include <gtest/gtest.h>

#include <map>
#include <string>
#include <vector>

#include "wire/action_checks.h"

namespace pgdba::wire {
namespace {

using model::condition;
using Codes = std::vector<std::string>;

Codes codes_of(const model::Conditions& conditions) {
  Codes out;
  for (const model::Condition& each : conditions) out.push_back(each.code);
  return out;
}

// "a" is the primary, and "b" and "c" are its synchronous standbys. Every response passes through its JSON form.
struct ClusterHealth : ::testing::Test {
  std::map<std::string, NodeStatus> nodes;
  ClusterReport report;

  ClusterHealth() {
    for (const std::string name : {"a", "b", "c"}) {
      NodeStatus& node = nodes[name];
      node.name = name;
      node.state = model::PgState::running;
      node.role = name == "a" ? model::Role::primary : model::Role::replica;
      node.pgdba.emplace();
      MemberReport& member = report.members.emplace_back();
      member.name = name;
      member.role = name == "a" ? "leader" : "quorum_standby";
      if (name == "a") continue;
      node.replica = ReplicaXlog{Lsn{500}, Lsn{500}, {}, false};
      node.replication_state = member.state = "streaming";
    }
    nodes["a"].primary = PrimaryXlog{Lsn{500}};
  }

  void report_from(const std::string& name, const model::Conditions& conditions) {
    nodes[name].pgdba.emplace().conditions = conditions;
  }
  Sight status() {
    std::vector<MemberAnswers> answers;
    answers.reserve(nodes.size());
    for (const auto& [name, node] : nodes)
      answers.push_back(
          {{name, "http://" + name}, parse_status_answer(format_status_answer(node)).value(), report, {}, ""});
    Sight out = compose_sight({}, answers, WallTime{});
    conclude_conditions(out, WallTime{});
    return out;
  }
  void stop_primary_in_pause() {
    for (auto& [name, node] : nodes) node.pause = true;
    nodes["a"].state = model::PgState::stopped;
    nodes["a"].primary.reset();
    nodes["a"].pgdba.emplace().situation_name = "paused";
  }
};

TEST(Condition, derives_its_text_from_the_fields_and_leaves_their_values_alone) {
  const model::Condition down = condition("member_down", "{state}", "stopped", "");
  EXPECT_EQ(down.text, "{state} is stopped");
  EXPECT_EQ(down.member, "{state}");
  EXPECT_EQ(down.field("state"), "stopped");
  EXPECT_EQ(model::next_command(condition("paused_without_primary"), " --name x"), "pgdba cluster resume --name x");
}

TEST_F(ClusterHealth, a_switchover_needs_a_copy_of_each_protected_slot) {
  LogicalReplication& logical = nodes["a"].pgdba.emplace().logical;
  logical.consumers = {{"feed", "shop", "active", 16, true}, {"ignored", "shop", "inactive"}};
  logical.subscriptions = {{7, "meters", "shop", true, false, true, 3, 0}};
  EXPECT_EQ(logical_replication_of(status()), logical);
  const Action to_any{Action::Kind::switchover}, to_b{Action::Kind::switchover, {"b"}};
  EXPECT_EQ(codes_of(check_action(status(), to_any).refusals), Codes{"would_lose_slot"});
  EXPECT_TRUE(awaits_slot_copy(status(), to_any));
  logical.consumers[0].copies = {"c"};
  EXPECT_EQ(codes_of(check_action(status(), to_any).refusals), Codes{});
  EXPECT_FALSE(awaits_slot_copy(status(), to_any));
  EXPECT_EQ(codes_of(check_action(status(), to_b).refusals), Codes{"would_lose_slot"});
  for (const Action& action :
       {Action{Action::Kind::failover, {"b"}}, Action{.members = {"b"}, .allows_slot_loss = true}}) {
    EXPECT_EQ(codes_of(check_action(status(), action).refusals), Codes{});
    EXPECT_FALSE(awaits_slot_copy(status(), action));
  }
}

TEST_F(ClusterHealth, follows_the_highest_severity) {
  EXPECT_EQ(judge_health(status()), Health::healthy);
  report_from("b", {condition("replay_paused")});
  EXPECT_EQ(judge_health(status()), Health::healthy);
  nodes["a"].pause = true;
  EXPECT_EQ(judge_health(status()), Health::paused);
  report_from("a", {condition("etcd_full", "run x")});
  EXPECT_EQ(judge_health(status()), Health::degraded);
  stop_primary_in_pause();
  EXPECT_EQ(judge_health(status()), Health::critical);
  EXPECT_EQ(judge_health(Sight()), Health::unknown);
}

TEST_F(ClusterHealth, lists_a_shared_problem_once) {
  for (const char* name : {"a", "b"})
    report_from(name, {condition("login_refused", "no"), condition("etcd_full", name)});
  const Sight seen = status();
  EXPECT_EQ(codes_of(seen.conditions), (Codes{"login_refused", "etcd_full"}));
  EXPECT_EQ(seen.problems().front(), "a, b: no");
}

TEST_F(ClusterHealth, withdraws_the_advice_to_recover_by_its_code_and_only_shows_texts_without_one) {
  const model::Condition uncoded{"", model::Severity::problem, "", "etcd is full; run: pgdba cluster recover"};
  report_from("b", {condition("etcd_restored", "do this"), uncoded});
  EXPECT_EQ(codes_of(status().conditions), (Codes{"etcd_restored", ""}));
  report_from("a", {condition("etcd_full", "run x")});
  EXPECT_EQ(codes_of(status().conditions), (Codes{"etcd_full", ""}));
}

TEST(Conditions, of_an_agent_without_codes_are_its_texts) {
  const NodeStatus old =
      parse_status_answer(R"({"role": "primary", "pgdba": {"version": "1.0.0", "problems": ["p"], "warnings": ["w"]}})")
          .value();
  EXPECT_EQ(old.pgdba.value_or(PgdbaStatus()).conditions,
            (model::Conditions{{"", model::Severity::problem, "", "p"}, {"", model::Severity::warning, "", "w"}}));
}

TEST(Conditions, of_etcd_count_only_voters_for_the_quorum) {
  std::vector<EtcdMemberState> members = {{"db1", ""}, {"db2", "down"}, {"db3", ""}, {"db4", "", false}};
  EXPECT_EQ(codes_of(etcd_conditions(members)), Codes{"etcd_member_down"});
  members[0].state = "down";
  EXPECT_EQ(codes_of(etcd_conditions(members)).back(), "etcd_no_quorum");
}

TEST_F(ClusterHealth, a_pause_without_a_primary_refuses_a_failover_unless_patroni_runs_the_cluster) {
  stop_primary_in_pause();
  const Action failover{Action::Kind::failover, {"b"}, true};
  EXPECT_EQ(codes_of(check_action(status(), failover).refusals), Codes{"paused_without_primary"});
  EXPECT_EQ(codes_of(check_action(status(), {Action::Kind::reinitialize, {"b"}}).refusals), Codes{"no_clone_source"});
  for (auto& [name, node] : nodes) node.pgdba.reset();
  EXPECT_EQ(codes_of(check_action(status(), failover).refusals), Codes{});
}

TEST_F(ClusterHealth, a_full_etcd_refuses_all_but_the_restart_of_a_replica) {
  report_from("a", {condition("etcd_full", "run x")});
  EXPECT_EQ(codes_of(check_action(status(), {Action::Kind::restart, {"a"}}).refusals), Codes{"etcd_full"});
  EXPECT_EQ(codes_of(check_action(status(), {Action::Kind::pause}).refusals), Codes{"etcd_full"});
  EXPECT_EQ(codes_of(check_action(status(), {Action::Kind::restart, {"b"}}).refusals), Codes{});
}

TEST_F(ClusterHealth, an_observer_without_etcd_reports_no_leader_only_if_every_member_says_so) {
  nodes["a"] = nodes["b"];
  nodes["a"].name = "a";
  for (auto& [name, node] : nodes) node.cluster_unlocked = true;
  Sight seen = status();
  seen.outdated = true;
  conclude_conditions(seen, WallTime{});
  EXPECT_EQ(judge_health(seen), Health::critical);
  seen.members.front().status.reset();
  conclude_conditions(seen, WallTime{});
  EXPECT_EQ(judge_health(seen), Health::unknown);
  EXPECT_EQ(codes_of(seen.conditions), Codes{"etcd_no_quorum"});
}

TEST_F(ClusterHealth, a_second_primary_is_critical_and_no_longer_a_standby) {
  nodes["b"] = nodes["a"];
  nodes["b"].name = "b";
  nodes["b"].pause = true;
  EXPECT_EQ(judge_health(status()), Health::critical);
  EXPECT_EQ(status().members[1].role, "primary");
}

TEST_F(ClusterHealth, a_switchover_warns_of_what_it_loses) {
  report_from("b", {condition("slot_not_copied", "feed")});
  Action switchover{Action::Kind::switchover, {"b"}};
  EXPECT_TRUE(empties_unlogged_tables(status(), switchover));
  switchover.unlogged_tables = std::vector<std::string>(6, "t");
  const model::Conditions warnings = check_action(status(), switchover).warnings;
  EXPECT_EQ(codes_of(warnings), (Codes{"unlogged_tables", "candidate_lacks_slot"}));
  EXPECT_EQ(warnings.front().field("tables"), "t, t, t, t, t, and others");
}

}  // namespace
}  // namespace pgdba::wire
