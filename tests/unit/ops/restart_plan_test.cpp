// `restart --pending` restarted the replicas first whatever waited: after max_connections was lowered the first one
// never came back.
#include "ops/restart_plan.h"

#include <gtest/gtest.h>

namespace pgdba::ops {
namespace {

using Changes = std::map<std::string, model::ValueChange>;

Sight status(const Changes& leader, const Changes& replicas) {
  Sight out;
  out.leader = "a";
  for (const char* name : {"a", "b", "c"}) {
    const bool leads = *name == 'a';
    MemberSight member;
    member.name = name;
    member.role = leads ? "leader" : "quorum_standby";
    member.state = leads ? "running" : "streaming";
    member.status.emplace();
    member.status->pending_restart_reason = leads ? leader : replicas;
    out.members.push_back(member);
  }
  return out;
}

const std::vector<std::string> kAll = {"b", "c", "a"};

TEST(RestartPlan, WithoutPendingTheLeaderComesLastInPlace) {
  EXPECT_EQ(plan_restart(status({}, {}), kAll, false).describe(), "b, c, then a");
  EXPECT_EQ(plan_restart(status({}, {}), {"b"}, false).describe(), "b");
}

TEST(RestartPlan, RaisedOrWithoutAnOrderAReplicaTakesOver) {
  const Changes raised = {{"max_connections", {"100", "200"}}};
  EXPECT_EQ(plan_restart(status(raised, raised), kAll, true).describe(), "b, c, then a after a switchover");
  const Changes other = {{"shared_buffers", {"32768", "16384"}}};
  EXPECT_EQ(plan_restart(status(other, other), kAll, true).describe(), "b, c, then a after a switchover");
  Sight paused = status(raised, raised);
  paused.pause = true;
  EXPECT_EQ(plan_restart(paused, kAll, true).describe(), "b, c, then a");
  Sight nobody = status(raised, raised);
  for (MemberSight& member : nobody.members) member.status->tags.nofailover = true;
  EXPECT_EQ(plan_restart(nobody, kAll, true).describe(), "b, c, then a");
}

TEST(RestartPlan, LoweredTheLeaderComesFirst) {
  const Changes lowered = {{"max_connections", {"100", "60"}}};
  EXPECT_EQ(plan_restart(status(lowered, lowered), kAll, true).describe(), "a, then b, c");
  EXPECT_EQ(plan_restart(status({}, lowered), {"b", "c"}, true).describe(), "b, c")
      << "the leader has restarted already";
  const Changes both = {{"max_connections", {"100", "60"}}, {"max_wal_senders", {"10", "20"}}};
  EXPECT_EQ(plan_restart(status(both, both), kAll, true).describe(), "b, c, then a, then b, c");
  EXPECT_EQ(plan_restart(status({}, {}), kAll, true).describe(), "b, c, then a, then b, c")
      << "Patroni before 4.0 gives no reasons";
}

TEST(RestartPlan, WhoWaitsForNothingAnyMoreIsLeftOut) {
  Sight now = status({}, {});
  now.members[0].pending_restart = true;
  now.members[1].pending_restart = false;
  EXPECT_EQ(left_to_restart(now, {"b", "c", "a"}, true), (std::vector<std::string>{"a", "c"})) << "c does not say";
  EXPECT_EQ(left_to_restart(now, {"b", "c", "a"}, false), (std::vector<std::string>{"a", "b", "c"}));
}

}  // namespace
}  // namespace pgdba::ops
