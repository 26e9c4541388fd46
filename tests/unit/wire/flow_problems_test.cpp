#include "wire/flow_problems.h"

#include <gtest/gtest.h>

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "wire/removed_tag.h"

namespace pgdba::wire {
namespace {

// "a" is the primary, and "b" and "c" stream from it. Every answer passes through its JSON form.
struct FlowProblems : ::testing::Test {
  std::map<std::string, NodeStatus> nodes;
  std::map<std::string, DataFlow> flows;  // a member without an entry runs Patroni
  ClusterReport report;

  FlowProblems() {
    for (const std::string name : {"a", "b", "c"}) {
      NodeStatus& node = nodes[name];
      node.name = name;
      node.state = model::PgState::running;
      node.role = name == "a" ? model::Role::primary : model::Role::replica;
      MemberReport& member = report.members.emplace_back();
      member.name = name;
      member.role = name == "a" ? "leader" : "replica";
      flows[name].source = name == "a" ? "" : "a";
      if (name == "a") continue;
      node.replica = ReplicaXlog{Lsn{500}, Lsn{500}, {}, false};
      node.replication_state = member.state = "streaming";
      nodes["a"].replication.push_back({"replicator", name, "", "streaming", "async", 0});
    }
    nodes["a"].primary = PrimaryXlog{Lsn{1000}};
  }

  Sight status() {
    std::vector<AskedMember> asked;
    std::vector<MemberAnswers> answers;
    for (auto [name, node] : nodes) {
      if (flows.contains(name)) node.pgdba.emplace().flow = flows[name];
      asked.push_back({name, "http://" + name});
      answers.push_back({asked.back(), parse_status_answer(format_status_answer(node)).value(), report, {}, ""});
    }
    return compose_sight(asked, answers, WallTime{});
  }
  std::string problems() {
    std::string out;
    for (const std::string& problem : status().problems()) out += problem.substr(0, problem.find(';')) + "\n";
    return out;
  }
};

TEST_F(FlowProblems, a_stalled_replica_keeps_its_state_and_has_a_lag_time) {
  EXPECT_TRUE(status().healthy());
  flows["b"].stalled_ms["b"] = 12'000;
  flows["a"].stalled_ms["b"] = 14'000;
  const Sight seen = status();
  EXPECT_EQ(seen.find("b")->state, "streaming");
  EXPECT_EQ(seen.find("b")->lag_seconds, 14.0);
  EXPECT_EQ(seen.find("c")->stalled_seconds, 0.0);
  EXPECT_EQ(problems(), "b is stalled: it has flushed no WAL for 14 s although a is ahead\n");
  nodes["b"].replication_state.clear();
  nodes["a"].replication.clear();
  EXPECT_EQ(problems(), "b is running but not streaming\n");
}

TEST_F(FlowProblems, one_side_that_measures_is_enough) {
  flows.erase("b");
  flows["a"].stalled_ms["b"] = flows["c"].stalled_ms["c"] = 10'000;
  EXPECT_TRUE(status().find("b")->stalled());
  flows.erase("a");
  EXPECT_TRUE(status().find("c")->stalled());
  EXPECT_EQ(status().find("b")->stalled_seconds, std::nullopt);
}

TEST_F(FlowProblems, a_former_source_does_not_count) {
  flows["b"].source = "c";
  flows["a"].stalled_ms["b"] = 15'000;
  EXPECT_EQ(problems(), "");
}

TEST_F(FlowProblems, commits_are_a_problem_after_five_seconds) {
  flows["a"].standby_wait_ms = flows["a"].disk_wait_ms = 4999;
  EXPECT_EQ(problems(), "");
  flows["a"].standby_wait_ms = flows["a"].disk_wait_ms = 15'000;
  EXPECT_EQ(problems(),
            "commits on a have waited 15 s for a synchronous standby\ncommits on a have waited 15 s for its disk\n");
}

TEST_F(FlowProblems, a_missing_synchronous_standby_is_a_problem_if_a_member_could_be_one) {
  flows["a"].no_sync_standby_ms = 5000;
  EXPECT_EQ(problems(), "no synchronous standby: commits cannot be acknowledged\n");
  flows["a"].commits_alone = true;
  nodes["b"].tags.nosync = true;
  EXPECT_EQ(problems(), "no synchronous standby: acknowledged writes are currently stored on one disk only\n");
  nodes["c"].tags.other["replicatefrom"] = R"("b")";
  EXPECT_EQ(problems(), "");
  nodes["c"].tags.other = {{"nostream", "true"}};
  EXPECT_EQ(problems(), "");
}

TEST_F(FlowProblems, a_removed_server_is_not_a_member) {
  nodes.erase("c");
  model::Tags& tags = report.members.back().tags;
  tags.nosync = tags.nofailover = tags.noloadbalance = true;
  EXPECT_NE(status().find("c"), nullptr) << "an operator can set these tags";
  tags.other[kRemovedTag] = "true";
  EXPECT_EQ(status().names(), (std::vector<std::string>{"a", "b"}));
  EXPECT_EQ(status().warnings().size(), 1U);
  report.members.back().role = "quorum_standby";
  EXPECT_EQ(problems(), "c was removed from the cluster but is running again\n");
}

TEST(ReplicationCircle, contains_only_the_members_that_feed_themselves) {
  Sight status;
  status.leader = "a";
  const auto add = [&](const char* name, const std::vector<std::string>& standbys) {
    MemberSight& member = status.members.emplace_back();
    member.name = name;
    member.status.emplace();
    for (const std::string& standby : standbys) member.status->replication.emplace_back().application_name = standby;
  };
  add("a", {"b"});
  add("b", {"c"});
  add("c", {});
  EXPECT_TRUE(members_in_a_circle(status).empty());
  add("d", {"e"});
  add("e", {"d", "f"});
  add("f", {});
  EXPECT_EQ(members_in_a_circle(status), (std::vector<std::string>{"d", "e"}));
}

}  // namespace
}  // namespace pgdba::wire
