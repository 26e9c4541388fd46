// Faults in the agent's own access to PostgreSQL.
#include "unit/ha/rig.h"

namespace pgdba::ha {
namespace {

TEST(Access, a_switchover_with_an_obstacle_is_refused_before_the_primary_stops) {
  Rig a("a");
  a.view.switchover_obstacles["b"] = "the replication login is refused";
  a.put(a.etcd.failover, model::FailoverRequest{"a", "b", {}});
  a.run("wait 1s");
  ASSERT_TRUE(a.etcd.switchover);
  EXPECT_TRUE(a.etcd.switchover->value.refused);
  EXPECT_NE(a.etcd.switchover->value.reason.find("the replication login is refused"), std::string::npos);
  EXPECT_EQ(a.given["stop_pg"], 0);
}

}  // namespace
}  // namespace pgdba::ha
