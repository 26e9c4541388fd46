#include "cli/hints.h"

#include <gtest/gtest.h>

namespace pgdba::cli {
namespace {

struct ClusterHints : testing::Test {
  HintQualifier hints{ClusterOptions{{"pgdba up", ClusterOption::name},
                                     {"pgdba logs", ClusterOption::name},
                                     {"pgdba backup", ClusterOption::name_or_url},
                                     {"pgdba backup list", ClusterOption::name_or_url},
                                     {"pgdba cluster", ClusterOption::none},
                                     {"pgdba node list", ClusterOption::cluster}}};
};

TEST_F(ClusterHints, each_command_is_named_once) {
  hints.select({{"b", "", ""}, true, true});
  const std::string named = hints.qualify("pgdba backup list, then pgdba logs --name c x (sudo pgdba node list)");
  EXPECT_EQ(named, "pgdba backup list --name b, then pgdba logs --name c x (sudo pgdba node list --cluster b)");
  EXPECT_EQ(hints.qualify(named), named);
  EXPECT_EQ(hints.qualify("pgdba up   or another --name X"), "pgdba up --name b   or another --name X");
  for (const char* text : {"created by `pgdba up`", "a pgdba cluster", "pgdba updates", "pgdba up --help", "pgdba "})
    EXPECT_EQ(hints.qualify(text), text);
}

TEST_F(ClusterHints, only_up_needs_the_name_of_the_only_cluster) {
  EXPECT_EQ(hints.qualify("pgdba up"), "pgdba up");
  hints.select({{"b", "", ""}});
  EXPECT_EQ(hints.qualify("pgdba logs; pgdba node list; pgdba up"),
            "pgdba logs; sudo pgdba node list; pgdba up --name b");
}

TEST_F(ClusterHints, commands_that_need_root_get_sudo_once) {
  hints.select({{"b", "", ""}}, true);
  for (const auto& [text, expected] : std::map<std::string, std::string>{
           {"see pgdba logs; sudo pgdba backup", "see sudo pgdba logs; sudo pgdba backup"},
           {"`pgdba logs --name b x`", "`sudo pgdba logs --name b x`"},
           {"PGUSER=a PGOPTIONS='-c b=' pgdba logs", "sudo PGUSER=a PGOPTIONS='-c b=' pgdba logs"},
           {"PGOPTIONS='-c b=' pgdba logs && PGOPTIONS='-c b=' pgdba logs",
            "sudo PGOPTIONS='-c b=' pgdba logs && sudo PGOPTIONS='-c b=' pgdba logs"}}) {
    EXPECT_EQ(hints.qualify(text), expected);
    EXPECT_EQ(hints.qualify(expected), expected);
  }
  for (const char* text : {"a pgdba cluster", "pgdba logs --help", "pgdba backup --patroni-url u",
                           "created by `pgdba up`", "sudo sh -c 'e=$(pgdba logs)'"})
    EXPECT_EQ(hints.qualify(text), text);
}

TEST_F(ClusterHints, an_unregistered_cluster_is_selected_by_url) {
  hints.select({{"", "https://a:1", "/my ca"}});
  EXPECT_EQ(hints.qualify("pgdba backup"), "pgdba backup --patroni-url https://a:1 --cacert '/my ca'");
  EXPECT_EQ(hints.qualify("pgdba backup --patroni-url https://a:1"),
            "pgdba backup --cacert '/my ca' --patroni-url https://a:1");
  EXPECT_EQ(hints.qualify("pgdba logs x"), "pgdba logs --name CLUSTER x");
}

TEST_F(ClusterHints, backups_belong_to_the_source_of_a_restore) {
  hints.select({{"source", "", ""}});
  hints.select({{"copy", "", ""}, true});
  EXPECT_EQ(hints.qualify("pgdba backup list   pgdba logs"),
            "pgdba backup list --name source   pgdba logs --name copy");
}

}  // namespace
}  // namespace pgdba::cli
