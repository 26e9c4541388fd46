// A shutdown ends although its steps fail or hang, and the lock outlives every PostgreSQL process.
#include <gtest/gtest.h>

#include "unit/ha/rig.h"

namespace pgdba::ha {
namespace {

TEST(Shutdown, a_leader_that_cannot_read_its_wal_releases_the_lock) {
  Rig a("a");
  a.failing = {"measure_wal"};
  a.run("a: told to stop\nwait 4s");
  EXPECT_FALSE(a.etcd.leader);
  EXPECT_EQ(a.given["exit"], 1);
}

TEST(Shutdown, a_slow_primary_is_awaited_and_then_stopped_in_fast_mode) {
  for (const bool responds_again : {true, false}) {
    Rig a("a");
    const auto answers = a.view.pg.answers;
    a.view.pg.answers.reset();
    a.view.pg.query_timed_out = true;
    a.run("a: told to stop\nwait 1s");
    ASSERT_EQ(a.given["stop_pg"], 0);
    if (responds_again) a.view.pg.answers = answers;
    a.view.pg.query_timed_out = !responds_again;
    const std::string story = a.run("wait 6s");
    EXPECT_NE(story.find("fast"), std::string::npos) << story;
    EXPECT_EQ(story.find("draining") != std::string::npos, responds_again) << story;
  }
}

TEST(Shutdown, a_hung_action_does_not_keep_the_lock_of_a_stopped_server) {
  Rig a("a");
  a.endless = {"measure_wal"};
  a.run("a: told to stop\nwait 5s");
  EXPECT_TRUE(a.etcd.leader);
  a.run("wait 10s");
  EXPECT_FALSE(a.etcd.leader);
  EXPECT_EQ(a.given["exit"], 1);
}

TEST(Shutdown, the_lock_is_released_only_after_all_processes_have_exited) {
  Rig a("a");
  a.endless = {"stop_pg"};
  a.run("a: told to stop\nwait 44s");
  EXPECT_EQ(a.given["stop_pg"], 1);
  a.run("wait 1s");
  EXPECT_EQ(a.given["stop_pg"], 2);
  a.postgres_ends(false);
  a.view.pg.all_dead = false;
  a.run("wait 2s");
  EXPECT_TRUE(a.etcd.leader);
  a.view.pg.all_dead = true;
  a.run("wait 1s");
  EXPECT_FALSE(a.etcd.leader);
  EXPECT_EQ(a.given["exit"], 1);
}

TEST(Shutdown, the_lock_is_left_to_expire_if_processes_remain) {
  Rig a("a");
  a.endless = {"stop_pg"};
  a.run("a: told to stop\nwait 51s");
  EXPECT_TRUE(a.etcd.leader);
  EXPECT_EQ(a.given["exit"], 1);
}

TEST(Shutdown, before_stop_keeps_its_own_timeout) {
  Rig a("a");
  a.endless = {"stop_pg"};
  a.view.hooks.before_stop_timeout = 60s;
  a.run("a: told to stop\nwait 100s");
  EXPECT_EQ(a.given["stop_pg"], 1);
  a.run("wait 11s");
  EXPECT_EQ(a.given["exit"], 1);
}

TEST(Shutdown, a_replica_exits_although_etcd_writes_hang) {
  Rig b("b");
  b.endless = {"txn"};
  b.run("b: told to stop\nwait 20s");
  EXPECT_EQ(b.view.pg.process, model::PgProcess::stopped);
  EXPECT_EQ(b.given["exit"], 1);
}

}  // namespace
}  // namespace pgdba::ha
