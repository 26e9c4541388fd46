// Disks that fail, PostgreSQL that does not come up, and files that somebody else has written.
#include "unit/ha/rig.h"

namespace pgdba::ha {
namespace {

// The agent would go on renewing the lock, and nobody could write.
TEST(Trouble, an_owner_whose_disk_is_gone_lets_the_lock_go) {
  Rig a("a");
  expect_story(a, R"(
    a: disk is gone
    a: postgres killed
    wait 9s
    > writes suspect a: allowing the voters to elect a new leader
    wait 3s
    > writes no leader: this member cannot serve as the primary: releasing the leader lock
  )");

  Rig after_panic("a");
  after_panic.run("a: disk is gone\na: postgres panics\nwait 14s");
  EXPECT_FALSE(after_panic.etcd.leader);
}

// Its server answers every question from memory, and whoever commits waits without an error.
TEST(Trouble, an_owner_whose_disk_hangs_lets_the_lock_go) {
  Rig a("a");
  const int before = a.given["write_wal"];
  expect_story(a, R"(
    a: disk hangs
    wait 8s
    wait 3s
    > writes no leader: the disk of this member does not accept writes: releasing the leader lock
    > stop_pg immediate: running as a primary without the leader lock
  )");
  EXPECT_EQ(a.given["write_wal"], before + 1);  // each of these sessions hangs, too
  EXPECT_LT(a.at_once, 50) << "the agent spins";
}

TEST(Trouble, a_disk_that_hangs_briefly_changes_nothing) {
  Rig a("a");
  expect_story(a, R"(
    a: disk hangs
    wait 8s
    a: disk is back
    wait 20s
  )");
}

// A commit that failed at once says nothing of the disk: the server had no room for another session.
TEST(Trouble, an_idle_owner_without_room_for_a_session_keeps_the_lock) {
  Rig a("a");
  a.on("has WAL that nobody needs, and no room", [](Rig& rig, const std::string&) {
    rig.disk_hangs = true;
    rig.failing = {"write_wal"};
    rig.end.bytes += 0x100;
  });
  expect_story(a, R"(
    a: has WAL that nobody needs, and no room
    wait 30s
  )");
}

// A commit that nobody needed flushed: an idle server is none whose disk hangs.
TEST(Trouble, wal_that_nobody_waits_for_changes_nothing) {
  Rig a("a");
  a.on("aborts a transaction", [](Rig& rig, const std::string&) {
    rig.disk_hangs = true;
    rig.end.bytes += 0x100;
  });
  const int before = a.given["write_wal"];
  a.run("a: aborts a transaction\nwait 1s");
  EXPECT_EQ(a.given["write_wal"], before + 1);
}

// In asynchronous mode somebody else may lead only when no process of ours can acknowledge anything any more (G1).
TEST(Trouble, without_voters_a_primary_whose_disk_hangs_is_ended_first) {
  Rig a("a");
  a.on("mode is asynchronous", [](Rig& rig, const std::string&) {
    model::DynamicConfig config = rig.etcd.config->value;
    config.synchronous_mode = model::SyncMode::off;
    rig.put(rig.etcd.config, config);
  });
  a.run("config: mode is asynchronous\nwait 5s");
  const std::string told = a.run("a: disk hangs\nwait 12s");
  EXPECT_NE(told.find("stop_pg immediate: the disk does not accept writes"), std::string::npos) << told;
}

// It waits for the others to lead, so they must not wait for it.
TEST(Trouble, without_voters_nobody_waits_for_a_member_that_is_ahead_after_a_panic) {
  Rig b("b");
  model::DynamicConfig config = b.etcd.config->value;
  config.synchronous_mode = model::SyncMode::off;
  b.put(b.etcd.config, config);
  b.etcd.sync.reset();
  b.ends["c"].bytes += 0x100;
  b.run("a: lost\na: lease ends\nwait 5s");
  EXPECT_FALSE(b.etcd.leader) << "c is ahead";
  b.in_doubt = {"c"};
  const std::string told = b.run("wait 1s");
  EXPECT_NE(told.find("writes leader b: this is the healthiest reachable member"), std::string::npos) << told;
}

TEST(Trouble, the_lock_is_not_offered_to_a_member_that_had_a_panic) {
  Rig a("a");
  a.in_doubt = {"b"};
  expect_story(a, R"(
    a: postgres killed
    > writes switchover stopped: PostgreSQL exited at 0/1040; c has all of its WAL
  )");
}

// The lock went to the standby that reported its position first.
TEST(Trouble, a_crashed_primary_waits_briefly_for_the_preferred_standby) {
  for (const auto& [delay, successor] : {std::pair(200ms, "c"), std::pair(2000ms, "b")}) {
    Rig a("a");
    a.etcd.members["c"].value.tags.failover_priority = 2;
    a.adjust_peer = [&a, answers_at = a.view.now + delay](const std::string& member, Peer& peer) {
      if (member == "c" && a.view.now < answers_at) peer.asked_at = {};
    };
    const std::string told = a.run("a: postgres killed\nwait 1s");
    EXPECT_NE(told.find(std::string(successor) + " has all of its WAL"), std::string::npos) << told;
  }
}

// The lock went to a standby that had just been cloned, and the slot was lost although another standby had a copy.
TEST(Trouble, a_crashed_primary_prefers_the_standby_with_a_copy_of_the_logical_slot) {
  Rig a("a");
  model::Status status;
  status.logical_slots["feed"] = {};
  a.put(a.etcd.status, status);
  a.etcd.members["c"].value.logical_slots = {"feed"};
  const std::string told = a.run("a: postgres killed");
  EXPECT_TRUE(told.contains("c has all of its WAL")) << told;
}

// Who elects the next leader need not know where its WAL ends.
TEST(Trouble, a_dead_primary_whose_wal_cannot_be_read_asks_the_voters) {
  Rig a("a");
  expect_story(a, R"(
    a: disk is gone
    a: postgres killed
    wait 2s
    > writes suspect a: allowing the voters to elect a new leader
  )");
}

// Crash recovery takes as long as it takes (primary_start_timeout): nobody is better off with a member that starts
// anew.
TEST(Trouble, a_long_recovery_keeps_the_lock) {
  Rig a("a");
  a.followers.clear();
  a.lost = {"b", "c"};
  a.on("postgres recovers", [](Rig& rig, const std::string&) {
    rig.view.pg.process = model::PgProcess::starting;
    rig.view.pg.all_dead = false;
    rig.view.pg.answers.reset();
    rig.view.pg.loaded.reset();
  });
  a.on("postgres is up and answers nothing",
       [](Rig& rig, const std::string&) { rig.view.pg.process = model::PgProcess::running; });
  expect_story(a, R"(
    a: postgres recovers
    wait 200s
    a: postgres is up and answers nothing
    wait 14s
    > writes no leader: this member cannot serve as the primary: releasing the leader lock
    > stop_pg immediate: running as a primary without the leader lock
  )");
}

// With the next start nobody sees the PANIC any more, and what the disk has lost would count as never written (H4).
TEST(Trouble, a_panic_is_written_down_before_anything_starts) {
  Rig b("b");
  expect_story(b, R"(
    b: disk is gone
    b: postgres panics
    > mark_novote: PostgreSQL exited with a WAL-related PANIC
    wait 5s
    > mark_novote: PostgreSQL exited with a WAL-related PANIC
    b: disk is back
    wait 2s
    > mark_novote: PostgreSQL exited with a WAL-related PANIC
    > start_pg as standby: following a
    > clear_novote: confirmed by the leader
  )");
}

TEST(Trouble, a_panic_is_written_down_in_pause_as_well) {
  Rig a("a");
  expect_story(a, R"(
    operator: pause
    a: postgres panics
    > mark_novote: PostgreSQL exited with a WAL-related PANIC
  )");
}

// What the files seem to say is "no synchronous standbys": put in force, that releases every commit that waits, while
// etcd says that b or c may lead.
TEST(Trouble, files_of_somebody_else_release_no_commit) {
  Rig a("a");
  a.on("somebody replaces the configuration", [](Rig& rig, const std::string&) {
    rig.view.pg.on_disk = {};
    rig.followers.clear();
  });
  Rig other("a");
  other.on("somebody brings a standby's configuration", [](Rig& rig, const std::string&) {
    rig.view.pg.on_disk = {};
    rig.view.pg.on_disk.upstream = model::PgConfig::Upstream::member;
    rig.view.pg.on_disk.gate_closed = false;
    rig.followers.clear();
  });
  const std::string told = other.run("a: somebody brings a standby's configuration");
  EXPECT_NE(told.find("1 of b,c confirms commits"), std::string::npos) << told;
  EXPECT_EQ(told.find("nobody confirms commits"), std::string::npos) << told;
  expect_story(a, R"(
    a: somebody replaces the configuration
    > configures no upstream, 1 of b,c confirms commits, clients: ready for clients
  )");
}

// The defaults say asynchronous mode, in which a commit waits for nobody.
TEST(Trouble, a_deleted_config_key_changes_nothing) {
  Rig a("a");
  a.on("deleted", [](Rig& rig, const std::string&) {
    ++rig.etcd.revision;
    rig.etcd.config.reset();
  });
  expect_story(a, R"(
    config: deleted
    > writes config: the dynamic configuration was missing
    wait 4s
  )");
}

// PostgreSQL counts connections, not names: without slots a standby that reconnects would count twice (E5b).
TEST(Trouble, without_slots_one_confirmation_is_waited_for) {
  Rig a("a");
  a.on("two confirmations", [](Rig& rig, const std::string&) {
    model::DynamicConfig config = rig.etcd.config->value;
    config.synchronous_node_count = 2;
    rig.put(rig.etcd.config, config);
  });
  a.on("no slots", [](Rig& rig, const std::string&) {
    model::DynamicConfig config = rig.etcd.config->value;
    config.postgresql.use_slots = false;
    rig.put(rig.etcd.config, config);
  });
  expect_story(a, R"(
    config: two confirmations
    > configures 2 of b,c confirm commits: synchronous_standby_names
    > writes sync b,c quorum 0: commits wait for 1 of (b,c) -> 2 of (b,c)
    wait 1s
    config: no slots
    > writes sync b,c quorum 1: commits wait for 2 of (b,c) -> 1 of (b,c)
    > configures 1 of b,c confirms commits: synchronous_standby_names
    wait 1s
  )");
}

// The next attempt to make the cluster finds nothing of this one.
TEST(Trouble, a_bootstrap_that_failed_leaves_nothing_in_etcd) {
  Rig a("a");
  a.on("post_bootstrap fails", [](Rig& rig, const std::string&) {
    rig.etcd.config->mod = rig.etcd.config->create = rig.etcd.initialize->mod;  // written by the same bootstrap
    rig.view.pg.bootstrap_failed = "post_bootstrap exited with code 3";
  });
  expect_story(a, R"(
    a: post_bootstrap fails
    > stop_pg immediate: the bootstrap failed
    > writes no initialize, no sync, no leader, no config: removing the cluster's keys after a failed bootstrap
    > exit: the bootstrap failed and was abandoned: post_bootstrap exited with code 3
  )");
}

// Its mark is on the disk of a member that does not lead any more: the cluster is somebody else's by now.
TEST(Trouble, a_bootstrap_that_failed_takes_no_keys_of_others) {
  Rig b("b");
  b.on("post_bootstrap failed", [](Rig& rig, const std::string&) {
    rig.postgres_ends(false);
    rig.view.pg.bootstrap_failed = "post_bootstrap exited with code 3";
  });
  expect_story(b, R"(
    b: post_bootstrap failed
    > exit: the bootstrap failed and was abandoned: post_bootstrap exited with code 3
  )");
}

// The agent died right after its clone, and then the primary. A mark that says "not confirmed yet" is no PANIC's: the
// primary had listed this member since, so it may vote.
TEST(Trouble, a_copy_that_was_not_confirmed_may_vote) {
  Rig b("b");
  b.on("dies while b is a fresh copy", [](Rig& rig, const std::string& who) {
    rig.view.pg.novote = rig.view.pg.fresh_copy = true;
    rig.lost.insert(who);
    rig.etcd.leader.reset();
    ++rig.etcd.revision;
  });
  expect_story(b, R"(
    a: dies while b is a fresh copy
    > clear_novote: confirmed by the last leader
    > write_freeze_record: no member owns the leader lock
    > configures nothing streams in: an election is in progress
    > writes promise active: streaming stopped at 0/1000 on timeline 1
  )");

  Rig wreck("b");
  wreck.on("dies after a PANIC of b", [](Rig& rig, const std::string& who) {
    rig.view.pg.novote = true;
    rig.lost.insert(who);
    rig.etcd.leader.reset();
    ++rig.etcd.revision;
  });
  expect_story(wreck, R"(
    a: dies after a PANIC of b
    wait 5s
  )");
}

// In asynchronous mode nobody lists anybody, so a copy may lead, and what a PANIC has left may not.
TEST(Trouble, a_copy_may_lead_in_asynchronous_mode) {
  for (const bool fresh_copy : {true, false}) {
    Rig b("b");
    b.on("dies", [fresh_copy](Rig& rig, const std::string& who) {
      model::DynamicConfig config = rig.etcd.config->value;
      config.synchronous_mode = model::SyncMode::off;
      rig.put(rig.etcd.config, config);
      rig.etcd.sync.reset();
      rig.view.pg.novote = true;
      rig.view.pg.fresh_copy = fresh_copy;
      rig.lost.insert(who);
      rig.etcd.leader.reset();
    });
    b.run("a: dies\nwait 9s");
    EXPECT_EQ(b.etcd.leader && b.etcd.leader->value == "b", fresh_copy) << b.state;
  }
}

// An older write of the member key landed after the newer one, and the leader never read what that had said.
TEST(Trouble, a_member_key_that_was_overwritten_is_written_again) {
  Rig b("b");
  b.run("wait 5s");
  const auto written = b.etcd.members.at("b");
  b.run("wait 2s");
  EXPECT_EQ(b.etcd.members.at("b").mod, written.mod);
  b.on("an older write lands", [](Rig& rig, const std::string& who) {
    rig.etcd.members.at(who).value.state = model::PgState::starting;
    rig.etcd.members.at(who).mod = ++rig.etcd.revision;
  });
  b.run("b: an older write lands");
  EXPECT_TRUE(b.etcd.members.at("b").value == written.value);
}

TEST(Trouble, a_crash_is_reported_although_the_previous_one_was_read_during_the_start) {
  Rig b("b");
  const auto read_crashed_pid = [&](int pid) {
    b.view.pg.crashed_pid = pid;
    b.run("wait 1s");
    return b.etcd.members.at("b").value.crashed_pid;
  };
  EXPECT_EQ(read_crashed_pid(409), 409);
  EXPECT_EQ(read_crashed_pid(0), 409);
  EXPECT_EQ(read_crashed_pid(533), 533);
  b.run("wait 61s");
  EXPECT_EQ(b.etcd.members.at("b").value.crashed_pid, 0);
}

TEST(Trouble, an_open_gate_stays_open_when_the_files_are_misread) {
  Rig a("a");
  a.run("wait 5s");
  // The leader writes `sync` anew for such a member, and after that nobody has confirmed anything.
  a.on("saw etcd replaced", [](Rig& rig, const std::string& who) {
    model::Member member = rig.etcd.members.at(who).value;
    member.etcd_reset = true;
    rig.put(rig.etcd.members, who, member);
    rig.followers.clear();
    rig.connect();
  });
  a.on("its files seem to close the gate",
       [](Rig& rig, const std::string&) { rig.view.pg.on_disk.gate_closed = true; });
  a.run("b: saw etcd replaced\na: its files seem to close the gate");
  EXPECT_FALSE(a.view.pg.loaded->gate_closed);
}

TEST(Trouble, a_closed_gate_stays_closed_when_the_files_are_misread) {
  Rig b("b");
  b.followers.clear();
  b.run("wait 5s\na: lost\nc: suspects the leader\nc: promises");
  ASSERT_EQ(b.etcd.leader->value, "b");
  ASSERT_TRUE(b.view.pg.loaded->gate_closed);
  b.on("its files seem to be open",
       [](Rig& rig, const std::string&) { rig.view.pg.on_disk.gate_closed = rig.view.pg.loaded->gate_closed = false; });
  b.run("b: its files seem to be open");
  EXPECT_TRUE(b.view.pg.loaded->gate_closed);
  b.run("c: follows");
  EXPECT_FALSE(b.view.pg.loaded->gate_closed);
}

TEST(Trouble, what_only_people_read_waits_while_the_primary_changes_and_no_longer_than_a_second) {
  Rig b("b");
  b.run("wait 5s");
  const auto said = [&] { return b.etcd.members.at("b").value; };
  b.run("a: lost");
  EXPECT_EQ(said().replication_state, "streaming");
  b.run("wait 1s");
  EXPECT_EQ(said().replication_state, "");
  b.run("c: is promoted");
  EXPECT_EQ(said().term, 1);
  b.run("c: lets clients in");
  EXPECT_EQ(said().term, 2);
  EXPECT_EQ(said().replication_state, "streaming");
}

TEST(Trouble, what_others_act_on_is_said_at_once) {
  Rig b("b");
  b.run("wait 5s\na: lost");
  b.view.requests.push_back({1, Request::Kind::shutdown, false});
  b.step();
  EXPECT_TRUE(b.etcd.members.at("b").value.leaving_sync);
}

TEST(Trouble, an_agent_that_ends_while_the_primary_changes_says_that_it_has_stopped) {
  Rig b("b");
  b.run("wait 5s\na: lost\nc: is promoted");
  b.view.pg.process = model::PgProcess::stopping;
  b.view.requests.push_back({1, Request::Kind::shutdown, false});
  b.step();
  b.step();
  ASSERT_EQ(b.etcd.members.at("b").value.state, model::PgState::stopping);
  b.postgres_ends(false);
  b.run("wait 2s");
  EXPECT_EQ(b.etcd.members.at("b").value.state, model::PgState::stopped);
}

}  // namespace
}  // namespace pgdba::ha
