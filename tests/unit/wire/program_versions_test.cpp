#include "wire/program_versions.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "wire/cluster_json.h"
#include "wire/sight.h"

namespace pgdba::wire {
namespace {

struct DifferingVersions : ::testing::Test {
  model::ClusterView view;

  DifferingVersions() {
    view.members["a"].value.pgdba_version = view.members["b"].value.pgdba_version = "1.0.0";
    model::PoolerRecord pooler;
    pooler.version = "1.0.0";
    view.poolers["a-6432"].value = parse_pooler(format_pooler(pooler)).value();
  }

  MemberAnswers answer(const std::string& name, int64_t etcd_seen) {
    NodeStatus status;
    status.name = name;
    status.dcs_last_seen = etcd_seen;
    status.pgdba.emplace().version = view.members[name].value.pgdba_version;
    const auto report = parse_cluster_answer(format_cluster_answer(make_cluster_report(view, "demo"))).value();
    return {{name, "http://" + name}, status, report, {}, ""};
  }

  static std::string shown(const std::vector<MemberAnswers>& answers) {
    return describe_versions(compose_sight({}, answers, WallTime{}).versions);
  }
};

TEST_F(DifferingVersions, equal_versions_and_patroni_members_are_not_reported) {
  view.members["patroni"].value.version = "4.0.7";
  EXPECT_EQ(shown({answer("a", 1)}), "");
  EXPECT_EQ(format_cluster_answer(make_cluster_report(view, "demo")).find("version"), std::string::npos);
}

TEST_F(DifferingVersions, members_and_poolers_are_grouped_by_version) {
  view.members["a"].value.pgdba_version = "1.1.0";
  EXPECT_EQ(shown({answer("a", 2), answer("b", 1)}), "1.0.0 on b, pooler a-6432; 1.1.0 on a");
}

TEST_F(DifferingVersions, the_report_of_a_member_that_has_lost_etcd_is_ignored) {
  const MemberAnswers current = answer("b", 100);
  view.members["b"].value.pgdba_version = "1.1.0";
  EXPECT_EQ(shown({answer("a", 1), current}), "");
  EXPECT_EQ(shown({current, answer("a", 1)}), "");
}

}  // namespace
}  // namespace pgdba::wire
