// A replica was served however far it was behind.
#include "unit/pool/rig.h"

namespace pgdba::pool::testing {
namespace {

// Server 1 is the pool's, on the replica. The observers are 2 on the primary and 3 on the replica, at 0/100.
class PoolReadPositions : public ::testing::Test, protected Rig {
 protected:
  void SetUp() override {
    Database& database = directory.databases["db"];
    database.route = Route::replica;
    database.max_staleness = Micros{};
    directory.members = {.preferred = {"replica"}, .tolerated = {"replica"}, .leader = "primary"};
    run("route open 1 primary\na! in");
    server("1")->member = "replica";
    run("1! up\nb! in\nwait 0.001\na: Q(select 1)\n2! up\n2: D(00000001) Z(I)\n2: V(0/100) Z(I)\n3! up\n3: D() Z(I)");
    ASSERT_TRUE(reaches_replica("3: V(0/100) Z(I)"));
    run("1: C(SELECT 0) Z(I)");
  }
  void TearDown() override { end(); }

  bool reaches_replica(std::string_view script) { return run(script).contains("> 1: Q("); }
};

TEST_F(PoolReadPositions, a_read_needs_a_sample_that_was_requested_after_it_arrived) {
  EXPECT_EQ(run("tick 1"), "tick 1\n") << "there is no sample while no read waits";
  EXPECT_EQ(run("a: Q(select 1)\nb: Q(select 2)"), "a: Q(select 1)\n> 2: F\nb: Q(select 2)\n");
  EXPECT_EQ(run("2: V(0/100) Z(I)"), "2: V(0/100) Z(I)\n> 1: Q(select 1)\n> 2: F\n");
  EXPECT_FALSE(reaches_replica("1: C(SELECT 0) Z(I)\n2: V(0/200) Z(I)\n3: V(0/1FF) Z(I)"));
  EXPECT_TRUE(reaches_replica("3: V(0/200) Z(I)"));
}

TEST_F(PoolReadPositions, a_position_behind_a_page_header_is_reached_at_the_page) {
  EXPECT_TRUE(reaches_replica("a: Q(select 1)\n2: V(0/2018) Z(I)\n3: V(0/2000) Z(I)"));
}

TEST_F(PoolReadPositions, a_position_counts_only_on_the_timeline_of_the_sample) {
  EXPECT_FALSE(reaches_replica(
      "route open 2 primary\na: Q(select 1)\n4! up\n4: D(00000002) Z(I)\n4: V(0/100) Z(I)\n3: V(0/900) Z(I)"));
  directory.timeline = 2;
  EXPECT_FALSE(reaches_replica("3: V(0/900) Z(I)")) << "it was asked before it had reported that timeline";
  EXPECT_TRUE(reaches_replica("wait 0.002\n3: V(0/900) Z(I)"));
}

TEST_F(PoolReadPositions, a_sample_does_not_count_once_the_primary_may_not_be_used) {
  EXPECT_FALSE(reaches_replica("a: Q(select 1)\nroute closed 1 primary\n2: V(0/100) Z(I)"));
  EXPECT_TRUE(run("tick 31").contains("F(08006,no primary is available"));
}

TEST_F(PoolReadPositions, a_new_connection_needs_a_new_position) {
  run("1! lost\nwait 0.001\na: Q(select 1)\n2: V(0/100) Z(I)");
  EXPECT_EQ(run("4! up\nwait 0.001"), "4! up\n> 3: F\nwait 0.001\n");
  EXPECT_FALSE(run("3: V(0/50) Z(I)").contains("> 4: Q(")) << "the replica has restarted";
  EXPECT_TRUE(run("3: V(0/100) Z(I)").contains("> 4: Q("));
}

TEST_F(PoolReadPositions, a_later_transaction_of_a_pipeline_waits_for_its_own_sample) {
  EXPECT_TRUE(reaches_replica("a: Q(select 1)\n2: V(0/100) Z(I)"));
  EXPECT_FALSE(reaches_replica("a: Q(select 2)\n1: C(SELECT 0) Z(I)"));
  EXPECT_TRUE(reaches_replica("2: V(0/100) Z(I)"));
}

TEST_F(PoolReadPositions, an_older_sample_suffices_within_max_staleness) {
  directory.databases["db"].max_staleness = 4s;
  EXPECT_EQ(run("wait 0.5\na: Q(select 1)"), "wait 0.5\na: Q(select 1)\n> 1: Q(select 1)\n");
  EXPECT_FALSE(reaches_replica("1: C(SELECT 0) Z(I)\nwait 4\na: Q(select 1)"));
  EXPECT_TRUE(reaches_replica("route closed 1")) << "reads continue without a primary";
}

TEST_F(PoolReadPositions, with_auto_a_read_continues_with_a_warning_after_the_hold_timeout) {
  directory.databases["db"].reads_without_primary = true;
  EXPECT_FALSE(reaches_replica("route closed 1\na: Q(select 1)\ntick 29"));
  EXPECT_EQ(run("tick 2"),
            "tick 2\n> 1: Q(select 1)\n> a: N(no primary is available, so this replica may lack recent commits)\n");
}

}  // namespace
}  // namespace pgdba::pool::testing
