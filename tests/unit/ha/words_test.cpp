// What people look for in the log and in the history, in the words that Patroni has for it.
#include "unit/ha/rig.h"

namespace pgdba::ha {
namespace {

// Monitoring that matches Patroni's sentence saw nothing.
TEST(Words, a_member_that_may_not_lead_says_so_while_nobody_leads) {
  Rig c("c", [](Self& self) { self.tags.nofailover = true; });
  c.run("a: lost\na: lease ends\nwait 1s");
  EXPECT_TRUE(c.state.starts_with(
      "following a different leader because I am not allowed to promote; streaming stopped for the election; "))
      << c.state;
  c.run("b: leads\nwait 1s");
  EXPECT_EQ(c.state, "no action. I am (c), a secondary, and following a leader (b)");
}

TEST(Words, strict_mode_without_a_standby_is_a_warning) {
  const std::string warning =
      "No active replication connections from Patroni members and synchronous_mode_strict is requested. Commits will "
      "be delayed.";
  Rig a("a");
  a.on("strict mode", [](Rig& rig, const std::string&) {
    model::DynamicConfig config = rig.etcd.config->value;
    config.synchronous_mode_strict = true;
    rig.put(rig.etcd.config, config);
  });
  a.run("cluster: strict mode\nwait 2s");
  EXPECT_TRUE(a.warnings.empty()) << a.warnings.front();
  a.run("b: lost\nc: lost\nwait 5s");
  EXPECT_EQ(a.warnings, std::vector{warning});
  a.run("b: back\nb: follows\nwait 2s");
  EXPECT_TRUE(a.warnings.empty()) << a.warnings.front();
}

// The first commit waited for the lease time and half of it again, and nothing said why.
TEST(Words, without_standbys_commits_wait_for_the_lease_time_and_a_warning_says_so) {
  Rig a("a");
  a.run("wait 2s\nb: lost\nc: lost\nwait 1s");
  ASSERT_EQ(a.warnings.size(), 1U);
  EXPECT_TRUE(
      a.warnings.front().starts_with("no standby is streaming: commits wait until one reconnects, or until ttl (3 s)"))
      << a.warnings.front();
  a.run("wait 1s");
  EXPECT_FALSE(a.etcd.sync->value.standbys.empty());
  a.run("wait 1s");
  EXPECT_TRUE(a.etcd.sync->value.standbys.empty());
  EXPECT_TRUE(a.warnings.empty()) << a.warnings.front();
}

// It said "a rewind was interrupted: cloning" during a rewind that went well: its own mark of a half-made directory.
TEST(Words, a_rewind_under_way_is_called_a_rewind) {
  Rig a("a");
  a.endless = {"rewind"};
  a.on("writes what nobody confirms", [](Rig& rig, const std::string&) {
    rig.followers.clear();
    rig.end.bytes += 0x50;
  });
  a.on("directory is marked", [](Rig& rig, const std::string&) {
    rig.view.pg.data = model::DataDir::unusable;
    rig.view.pg.unusable_why = "a rewind to b was interrupted";
    rig.view.pg.control.reset();
  });
  a.run("a: writes what nobody confirms\nb: leads\na: dropped from the sync set\nwait 1s");
  ASSERT_EQ(a.given["rewind"], 1);
  a.run("a: directory is marked");
  EXPECT_EQ(a.state, "rewinding from b");
}

// The history said "no recovery target specified" of everything.
TEST(Words, the_history_says_why_the_leader_changed) {
  Rig b("b");
  b.view.pg.timeline_starts[1] = {};
  b.run("a: lost\nc: suspects the leader\nc: promises\nwait 2s");
  ASSERT_TRUE(b.etcd.history);
  EXPECT_EQ(b.etcd.history->value.back().reason,
            "failover: a was lost: replication disconnected; the address is unreachable");

  Rig old("a");
  old.run("b: asked to lead\nwait 1s");
  ASSERT_TRUE(old.etcd.switchover);
  Rig next("b");
  next.view.pg.timeline_starts[1] = {};
  next.on("has stopped", [&](Rig& rig, const std::string&) {
    model::Switchover offer = old.etcd.switchover->value;
    offer.shutdown_lsn = rig.end;
    offer.state = model::Switchover::State::stopped;
    rig.put(rig.etcd.switchover, offer);
  });
  next.run("a: has stopped\nwait 2s");
  ASSERT_TRUE(next.etcd.history);
  EXPECT_EQ(next.etcd.history->value.back().reason, "switchover from a, requested by an operator");
  EXPECT_EQ(next.etcd.history->value.back().new_leader, "b");
}

}  // namespace
}  // namespace pgdba::ha
