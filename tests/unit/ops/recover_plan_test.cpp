// `cluster recover --yes` let a stray data directory of another database lead, and `status` said no more than "no
// leader" where members that all run could not lead by themselves.
#include "ops/recover_plan.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

namespace pgdba::ops {
namespace {

constexpr const char* kOurs = "7000000000000000001";
constexpr const char* kOther = "7000000000000000002";

wire::JsonValue member(const char* name, const char* system_id, int term, const char* lsn) {
  wire::JsonValue out;
  out.set("name", name).set("running", true).set("system_id", system_id).set("term", term).set("timeline", term);
  return out.set("lsn", lsn).set("recorded", true).set("may_lead", true);
}

wire::JsonValue missing(const char* name) {
  wire::JsonValue out;
  out.set("name", name).set("running", false).set("system_id", nullptr).set("term", nullptr).set("timeline", nullptr);
  return out.set("lsn", nullptr).set("may_lead", true);
}

wire::JsonValue recovery(const std::vector<wire::JsonValue>& members, bool cluster_known = false) {
  wire::JsonValue out;
  return out.set("leader", nullptr).set("cluster_known", cluster_known).set("members", members);
}

bool has(const std::string& text, std::string_view part) {
  return text.find(part) != std::string::npos;
}

TEST(RecoverPlan, TheNewestDataLeadsAndWhatIsMissingIsNamed) {
  const auto holders = read_holders(
      recovery({member("a", kOurs, 2, "0/3000000"), member("b", kOurs, 2, "0/4000000"), missing("c"), missing("d")}));
  auto chosen = choose_leader(holders, "", "");
  ASSERT_TRUE(chosen);
  EXPECT_EQ((*chosen)->name, "b");
  EXPECT_EQ(possible_cost(holders, **chosen), " Writes stored only on c or d will be lost.");
  EXPECT_EQ(possible_cost(holders, holders[0]),
            " b has newer data, which will be lost. Writes stored only on c or d will be lost.");
  EXPECT_TRUE(one_database(holders));
  EXPECT_EQ(choose_leader(holders, "c", "").error().exit, Exit::usage);
}

TEST(RecoverPlan, BetweenDatabasesAPersonChooses) {
  const auto holders = read_holders(recovery({member("a", kOurs, 2, "0/3000000"), member("b", kOurs, 2, "0/4000000"),
                                              member("stray", kOther, 9, "0/9000000")}));
  EXPECT_FALSE(one_database(holders));
  auto refused = choose_leader(holders, "", " --name x");
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().exit, Exit::refused);
  EXPECT_EQ(refused.error().next,
            "pgdba cluster recover --name x --leader b   or   pgdba cluster recover --name x --leader stray");
  auto named = choose_leader(holders, "b", "");
  ASSERT_TRUE(named);
  EXPECT_EQ(possible_cost(holders, **named),
            " stray has data from a different database system and cannot follow the leader.");
}

TEST(WhyNoneLeads, IsSaidWhereNoMemberWillByItself) {
  const wire::JsonValue a = member("a", kOurs, 2, "0/3000000"), b = member("b", kOurs, 2, "0/4000000");
  const std::string command = "pgdba cluster recover --name x --dry-run";
  auto why = [](const wire::JsonValue& told) { return why_none_leads(told, " --name x"); };
  EXPECT_EQ(why(recovery({a, b})), "") << "b is about to lead";
  EXPECT_TRUE(has(why(recovery({a, b, missing("c")})), "without c (not running)"));
  EXPECT_TRUE(has(why(recovery({a, b, member("stray", kOther, 2, "0/1000000")})), command));
  wire::JsonValue barred = b, unrecorded = b, unreadable = b;
  EXPECT_TRUE(has(why(recovery({a, barred.set("may_lead", false)})), command));
  EXPECT_TRUE(has(why(recovery({a, unrecorded.set("recorded", false)})), command));
  unreadable.set("system_id", "0").set("lsn", nullptr);
  EXPECT_TRUE(has(why(recovery({unreadable})), command)) << "nobody is there with data";
  EXPECT_TRUE(has(why(recovery({a, missing("b")}, true)), command)) << "etcd knows the cluster";
}

TEST(WhyNoneLeads, IsNotSaidOfANewClusterNorByPatroni) {
  wire::JsonValue empty = missing("a"), led = recovery({missing("a")}, true), patroni;
  EXPECT_EQ(why_none_leads(recovery({empty.set("running", true)}), ""), "");
  EXPECT_EQ(why_none_leads(led.set("leader", "a"), ""), "");
  EXPECT_EQ(why_none_leads(patroni.set("state", "running"), ""), "");
}

}  // namespace
}  // namespace pgdba::ops
