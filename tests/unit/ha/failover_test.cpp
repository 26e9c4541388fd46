// The manual of a failover: what a member does when something happens to its cluster, as the log says it.
#include "unit/ha/rig.h"

namespace pgdba::ha {
namespace {

// PostgreSQL dies on the primary, and its agent lives. It reads how far its WAL goes, asks who has all of that, and
// offers that standby the lock: nobody has to wait for a lease. Then it follows; nobody may read here before it does,
// for what it had not replicated is gone.
TEST(Failover, a_crashed_primary_hands_over) {
  Rig a("a");
  expect_story(a, R"(
    a: postgres killed
    > writes switchover stopped: PostgreSQL exited at 0/1040; b has all of its WAL
    b: leads
    > configures streams from b, no clients: following b of term 2
    > start_pg as standby: following b
    > configures clients: streaming on the leader's timeline
  )");
}

// Its last record had reached nobody. Nothing streams any more, so nobody will have it: the voters are asked at once.
TEST(Failover, a_crashed_primary_waits_for_no_position_that_stands) {
  Rig a("a");
  a.on("dies with a record that nobody has", [](Rig& rig, const std::string&) {
    rig.end.bytes += 0x100;
    rig.postgres_ends(true);
  });
  expect_story(a, R"(
    a: dies with a record that nobody has
    > writes suspect a: allowing the voters to elect a new leader
  )");
}

// The primary's whole machine is gone. When two of two standbys say so, each stops to stream, so that the old primary
// can get no more confirmations, and promises its position in etcd. Whoever has the most takes the lock, and counts the
// promises in the same transaction. It writes when the other one streams.
TEST(Failover, frozen_voters_elect_a_primary) {
  Rig b("b");
  expect_story(b, R"(
    a: lost
    > writes suspect a: a of term 1: replication disconnected; the address is unreachable
    c: suspects the leader
    > write_freeze_record: a quorum of replicas cannot reach a
    > configures nothing streams in: an election is in progress
    > writes promise active: streaming stopped at 0/1000 on timeline 1
    c: promises
    > writes promise consumed, leader b, sync a,c quorum 1: 2 of 2 required replicas reported their LSN; none is ahead of 0/1000, term 2
    > clear_freeze_record: this member is now the leader
    > configures no upstream, no clients: preparing for promotion: commits cannot be acknowledged yet
    > promote: leader of term 2
    > configures 1 of c confirms commits, clients: synchronous_standby_names
    > checkpoint: after promotion, so that pg_rewind sees the new timeline
    > writes sync c quorum 0: commits wait for 1 of (a,c) -> 1 of (c)
    wait 2s
  )");
}

// The poolers hold new transactions and let those end that are open. Only then does the primary stop, and the candidate
// takes the lock when it has the last record.
TEST(Failover, a_switchover_waits_for_the_pooler) {
  Rig a("a");
  expect_story(a, R"(
    p: is there
    b: asked to lead
    > checkpoint: before the switchover, while clients are still served
    > writes switchover draining: switchover to b
    p: holds
    p: has drained
    > stop_pg fast: switchover to b
    > writes switchover stopped: stopped at 0/1040; b may take the lock
    b: leads
    > configures streams from b, no clients: following b of term 2
    > start_pg as standby: following b
    > configures clients: streaming on the leader's timeline
  )");
}

// The new primary lets nobody in before a standby has the beginning of its timeline (G4), so the standby takes the
// shortest way there.
TEST(Failover, a_standby_fills_no_wal_file_while_clients_wait_for_it) {
  Rig c("c");
  c.run("a: lost");
  expect_story(c, R"(
    b: is promoted
    > writes no suspect: the leader is no longer suspected
    > configures streams from b, WAL files unfilled: following b of term 2
    b: lets clients in
    > configures WAL files filled: streaming on the leader's timeline
  )");
}

// Each of its questions would cost the new primary a process.
TEST(Failover, the_old_primary_keeps_still_while_clients_wait_for_the_new_one) {
  Rig a("a");
  a.run("b: asked to lead\nb: is promoted");
  EXPECT_EQ(a.given["fetch_history"], 0);
  expect_story(a, R"(
    b: lets clients in
    > configures streams from b, no clients: following b of term 2
    > start_pg as standby: following b
    > configures clients: streaming on the leader's timeline
  )");
}

// The old primary was cut off, and has WAL that nobody confirmed. That is rewound, but not before it is out of the sync
// set: until then it could be asked to confirm what it is about to lose. It votes again when the new primary has listed
// it.
TEST(Failover, the_old_primary_rewinds_and_follows) {
  Rig a("a");
  a.on("writes what nobody confirms", [](Rig& rig, const std::string&) {
    rig.followers.clear();
    rig.end.bytes += 0x50;
  });
  expect_story(a, R"(
    a: writes what nobody confirms
    b: leads
    > stop_pg immediate: b owns the leader lock
    a: dropped from the sync set
    > mark_novote: local WAL ends at 0/1090 on timeline 1, past the fork at 0/1040
    > rewind from b: local WAL ends at 0/1090 on timeline 1, past the fork at 0/1040
    > configures streams from b, no clients: following b of term 2
    > start_pg as standby: following b
    > configures clients: streaming on the leader's timeline
    wait 2s
    a: listed again
    > clear_novote: confirmed by the leader
  )");
}

// A member that was away since timeline 1 never streamed again: its primary was on timeline 3 and had no history file
// of 2, on which nobody had written, and PostgreSQL serves nobody whom it cannot give all of them.
TEST(Failover, a_primary_has_the_history_of_every_timeline) {
  Rig a("a");
  a.on("has led through two timelines", [](Rig& rig, const std::string&) {
    model::LocalPg& pg = rig.view.pg;
    pg.control->timeline = pg.answers->timeline = 3;
    pg.timeline_starts = {{1, Lsn{}}, {3, Lsn{0x800}}};
    for (const char* each : {"b", "c"}) rig.etcd.members[each].value.timeline = 3;
  });
  a.on("loses its stubs", [](Rig& rig, const std::string&) { rig.view.pg.history_files = {3}; });
  expect_story(a, R"(
    a: has led through two timelines
    > skip_timelines: standbys request the history file of every earlier timeline
    wait 3s
    a: loses its stubs
    > skip_timelines: standbys request the history file of every earlier timeline
  )");
}

// Without its lock the primary stops. It writes the keys again when enough voters have said, in the new etcd, that they
// know of no later primary.
TEST(Failover, an_etcd_that_was_wiped_is_written_again_by_the_last_primary) {
  Rig a("a");
  expect_story(a, R"(
    etcd: wiped
    > stop_pg immediate: running as a primary without the leader lock
    wait 3s
    b: knows no newer term
    > writes initialize 7, config, leader a, sync b,c quorum 1: the last leader is recreating the cluster's keys, term 2
    > configures commits wait, no clients: preparing for promotion: commits cannot be acknowledged yet
    > start_pg as standby: preparing for promotion
    > promote: leader of term 2
    > configures 1 of b confirms commits, clients: synchronous_standby_names
    > checkpoint: after promotion, so that pg_rewind sees the new timeline
    > writes sync b quorum 0: commits wait for 1 of (b,c) -> 1 of (b)
    wait 1s
  )");
}

TEST(Failover, a_replica_names_the_command_if_the_last_leader_does_not_return_to_a_wiped_etcd) {
  Rig b("b");
  b.run("etcd: wiped\na: lost\nwait 3s");
  EXPECT_FALSE(b.state.contains("pgdba cluster recover")) << b.state;
  b.run("wait 30s");
  EXPECT_TRUE(b.state.ends_with("pgdba cluster recover")) << b.state;
}

// In pause the primary serves on meanwhile: the same one in the same term.
TEST(Failover, an_etcd_that_was_wiped_in_pause_stops_nobody) {
  Rig a("a");
  expect_story(a, R"(
    operator: pause
    etcd: wiped
    b: knows no newer term
    > writes initialize 7, config, leader a, sync b,c quorum 1: the last leader is recreating the cluster's keys, term 1
    > checkpoint: after promotion, so that pg_rewind sees the new timeline
    > writes sync b,c quorum 1: invalidating unacknowledged etcd writes
    > configures commits wait: synchronous_standby_names
    > configures 1 of b confirms commits: synchronous_standby_names
    > writes sync b quorum 0: commits wait for 1 of (b,c) -> 1 of (b)
  )");
  EXPECT_EQ(a.etcd.term->value.term, 1);
}

// A restored backup, or a cluster of Patroni's, begins its first term on a later timeline. Those before it are no terms
// that etcd has lost.
TEST(Failover, an_etcd_that_was_wiped_is_written_again_for_data_with_more_timelines_than_terms) {
  Rig a("a");
  a.on("came with timeline 5", [](Rig& rig, const std::string&) {
    rig.put(rig.etcd.term, model::TermRecord{1, "a", "", "failover", 5});
    rig.etcd.timelines[5] = {model::TimelineRecord{1, "a", "n5", 0, {}}, rig.etcd.revision, rig.etcd.revision, 0};
    rig.view.pg.timeline_nonces[5] = "n5";
    rig.view.pg.answers->timeline = rig.view.pg.control->timeline = 5;
  });
  const std::string told = a.run("a: came with timeline 5\noperator: pause\netcd: wiped\nb: knows no newer term");
  EXPECT_NE(told.find("the last leader is recreating the cluster's keys, term 1"), std::string::npos) << told;
}

// c led timeline 1, and a had received it up to `begins`.
TEST(Failover, a_former_primary_that_lost_wal_does_not_complete_an_election) {
  for (const uint64_t begins : {0x1000U, 0x1100U}) {
    Rig b("b");
    b.on("took over from c", [&](Rig& rig, const std::string&) {
      rig.etcd.timelines[1].value.node = "c";
      rig.etcd.timelines[2] = {model::TimelineRecord{1, "a", "n2", 1, Lsn{begins}}, rig.etcd.revision,
                               rig.etcd.revision, 0};
    });
    const std::string told = b.run("a: took over from c\na: lost\nc: suspects the leader\nc: promises");
    EXPECT_EQ(told.find("leader b") != std::string::npos, begins == 0x1000) << told;
  }
}

// An operator works on the server: whatever dies stays as it is until the pause is over.
TEST(Failover, in_pause_nothing_is_started_or_handed_over) {
  Rig a("a");
  expect_story(a, R"(
    operator: pause
    a: postgres killed
    wait 9s
    operator: resume
    > writes switchover stopped: PostgreSQL exited at 0/1040; b has all of its WAL
  )");
}

TEST(Failover, a_paused_primary_reacquires_an_expired_lock_unless_another_member_has_led) {
  for (const std::string other : {"follows", "has led", "was promoted by hand"}) {
    const bool superseded = other != "follows";
    Rig a("a");
    a.on("is suspended beyond its lease", [&](Rig& rig, const std::string&) {
      rig.view.now += 1min;
      if (other == "has led") rig.leads("b");
      if (other == "was promoted by hand") rig.etcd.members["b"].value.timeline = 2;
      ++rig.etcd.revision;
      rig.etcd.leader.reset();
    });
    const std::string told = a.run("operator: pause\na: is suspended beyond its lease\nwait 3s");
    ASSERT_EQ(a.etcd.leader.has_value(), !superseded) << told;
    const uint64_t postmaster = a.view.pg.incarnation;
    a.run("operator: resume");
    EXPECT_EQ(a.view.pg.answers && a.view.pg.incarnation == postmaster, !superseded) << other;
  }
}

// The primary has the lock again and does not become a primary, for it waits for the word of its voters that they have
// no more WAL. A stopped server has no position to tell, so a voter starts after a while.
TEST(Failover, a_stopped_voter_starts_to_tell_its_position) {
  Rig b("b");
  b.on("has the lock and is no primary yet", [](Rig& rig, const std::string& who) {
    model::Member member = rig.etcd.members[who].value;
    member.role = model::Role::replica;
    member.ready_term = 0;
    rig.put(rig.etcd.members, who, member);
    rig.lost.insert(who);
  });
  expect_story(b, R"(
    a: has the lock and is no primary yet
    b: postgres killed
    > writes suspect a: a of term 1: replication disconnected; the address is unreachable
    wait 2s
    > configures no upstream: waiting for a to become the primary of term 1
    > start_pg as standby: waiting for a to become the primary of term 1
    wait 2s
  )");
}

}  // namespace
}  // namespace pgdba::ha
