// Rules M1 to M3, and manual failovers without a leader.
#include "unit/ha/rig.h"

namespace pgdba::ha {
namespace {

struct MixedRig : Rig {
  MixedRig(const std::string& name, model::SyncMode mode, const std::set<std::string>& patroni) : Rig(name) {
    model::DynamicConfig config = etcd.config->value;
    config.synchronous_mode = mode;
    put(etcd.config, config);
    if (mode == model::SyncMode::off) etcd.sync.reset();
    for (const std::string& member : patroni) etcd.members[member].value.pgdba_version.clear();
    if (!patroni.empty()) lease_ttl = 20s;
    if (patroni.contains("a")) {
      etcd.members["a"].value.timeline = 1;
      etcd.term.reset();
      etcd.timelines.clear();
      view.pg.timeline_nonces.clear();
      endless.insert("fetch_history");
    }
    run("wait 1s");
  }
  void lose(const std::string& member) { run(member + ": lost\n" + member + ": lease ends\nwait 1s"); }
  void request(const std::string& from, const std::string& to) {
    put(etcd.failover, model::FailoverRequest{from, to, {}});
  }
  void release() {
    etcd.leader.reset();
    ++etcd.revision;
    run("wait 1s");
  }
  [[nodiscard]] std::string leader() const { return etcd.leader ? etcd.leader->value : ""; }
};

TEST(MixedCluster, the_candidate_succeeds_patroni_without_waiting_for_the_lease) {
  for (const auto mode : {model::SyncMode::off, model::SyncMode::quorum}) {
    MixedRig b("b", mode, {"a", "c"});
    b.request("a", "b");
    b.release();
    ASSERT_EQ(b.leader(), "b") << b.state;
    EXPECT_FALSE(b.etcd.failover->value.present());
    EXPECT_EQ(b.etcd.term->value.from, "a");
    EXPECT_LT(b.etcd.timelines.at(1).value.term, b.etcd.timelines.at(2).value.term);
  }
}

TEST(MixedCluster, the_candidate_succeeds_patroni_in_a_paused_cluster) {
  MixedRig b("b", model::SyncMode::quorum, {"a", "c"});
  b.run("pause");
  b.request("a", "b");
  b.release();
  EXPECT_EQ(b.given["promote"], 1) << b.state;
}

TEST(MixedCluster, other_members_defer_to_a_reachable_candidate) {
  MixedRig b("b", model::SyncMode::off, {"a", "c"});
  b.request("a", "c");
  b.release();
  EXPECT_EQ(b.leader(), "");
  b.run("c: lost\nwait 1s");
  EXPECT_EQ(b.leader(), "b") << b.state;
}

TEST(MixedCluster, a_deleted_key_of_an_unreachable_leader_is_not_an_expired_lease) {
  MixedRig b("b", model::SyncMode::off, {"a", "c"});
  b.run("a: lost");
  b.release();
  EXPECT_EQ(b.leader(), "");
  b.lose("a");
  EXPECT_EQ(b.leader(), "b") << b.state;
}

TEST(MixedCluster, a_running_primary_without_keys_keeps_its_standbys) {
  MixedRig b("b", model::SyncMode::quorum, {"a", "c"});
  b.adjust_peer = [](const std::string& name, Peer& peer) { peer.is_primary = name == "a"; };
  b.run("a: lease ends\nwait 30s");
  EXPECT_EQ(b.leader(), "");
  EXPECT_EQ(b.view.pg.answers->streaming_from, "a");
}

TEST(MixedCluster, a_voter_counts_only_if_it_has_stopped_streaming_and_is_not_ahead) {
  const std::vector<void (*)(Peer&)> obstacles = {
      [](Peer& peer) { peer.streams = true; }, [](Peer& peer) { peer.reported_lsn.reset(); },
      [](Peer& peer) { peer.reported_lsn = Lsn{0x9000}; }, [](Peer& peer) { peer.timeline = 2; }};
  for (const auto obstacle : obstacles) {
    MixedRig b("b", model::SyncMode::quorum, {"a", "c"});
    b.adjust_peer = [&](const std::string& name, Peer& peer) {
      if (name == "c") obstacle(peer);
    };
    b.request("", "b");
    b.lose("a");
    EXPECT_EQ(b.leader(), "");
    b.adjust_peer = {};
    b.run("wait 1s");
    EXPECT_EQ(b.leader(), "b") << b.state;
  }
}

TEST(MixedCluster, a_requested_candidate_fetches_acknowledged_wal_first) {
  MixedRig b("b", model::SyncMode::quorum, {"a", "c"});
  b.ends["c"] = Lsn{0x9000};
  b.request("", "b");
  b.lose("a");
  ASSERT_EQ(b.leader(), "b") << b.state;
  EXPECT_EQ(b.view.pg.timeline_starts.at(2), Lsn{0x9000});
}

TEST(MixedCluster, a_patroni_voter_counts_after_the_loss_of_a_pgdba_leader) {
  MixedRig b("b", model::SyncMode::quorum, {"c"});
  b.lose("a");
  EXPECT_EQ(b.leader(), "b") << b.state;
}

TEST(MixedCluster, a_promise_is_withdrawn_when_patroni_acquires_the_lock) {
  MixedRig b("b", model::SyncMode::quorum, {"c"});
  b.run("a: lost\na: suspects the leader");
  ASSERT_EQ(b.etcd.promises.at("b").value.state, model::Promise::State::active);
  b.put(b.etcd.leader, std::string("c"), 10);
  b.run("wait 1s");
  EXPECT_EQ(b.etcd.promises.at("b").value.state, model::Promise::State::withdrawn);
  EXPECT_EQ(b.view.pg.answers->streaming_from, "c");
  ASSERT_TRUE(b.etcd.beat);
  EXPECT_EQ(b.etcd.beat->value, model::Beat{});
}

// Both members began timeline 2 at the same position, and one of them never streamed again.
TEST(MixedCluster, the_timeline_that_a_lost_patroni_leader_may_have_begun_is_skipped) {
  MixedRig b("b", model::SyncMode::off, {"c"});
  b.run("a: lost");
  b.etcd.leader.reset();
  b.put(b.etcd.leader, std::string("c"), b.etcd.members.at("c").lease);
  b.run("wait 1s\nc: lost");
  b.release();
  b.run("wait 30s");
  ASSERT_EQ(b.leader(), "b") << b.state;
  EXPECT_EQ(b.etcd.term->value.timeline, 3U);
}

TEST(MixedCluster, an_outdated_term_does_not_let_its_leader_return) {
  for (const std::string trace : {"none", "beat", "history"}) {
    MixedRig a("a", model::SyncMode::quorum, {});
    a.postgres_ends(false);
    a.view.pg.control->state = model::ControlState::shut_down;
    a.etcd.members.clear();
    if (trace == "beat") a.put(a.etcd.beat, model::Beat{});
    if (trace == "history") a.put(a.etcd.history, std::vector<model::HistoryLine>{{1, a.end, "", "", "b"}});
    a.release();
    a.run("wait 30s");
    EXPECT_EQ(a.leader(), trace == "none" ? "a" : "") << trace << ": " << a.state;
  }
}

TEST(MixedCluster, an_outdated_standby_term_does_not_bypass_the_quorum) {
  MixedRig b("b", model::SyncMode::quorum, {"a", "c"});
  b.put(b.etcd.term, model::TermRecord{1, "a", "", "standby", 1});
  b.lose("c");
  b.lose("a");
  b.run("wait 60s");
  EXPECT_EQ(b.leader(), "");
}

// Each took the other's temporary nosync tag for a permanent one, so both were rewound at once (R2).
TEST(MixedCluster, two_diverged_members_wait_until_patroni_has_updated_sync) {
  MixedRig b("b", model::SyncMode::quorum, {"a"});
  b.put(b.etcd.sync, model::SyncState{"c", 0, {"a"}});
  b.etcd.members["c"].value.leaving_sync = b.etcd.members["c"].value.tags.nosync = true;
  model::DynamicConfig config = b.etcd.config->value;
  config.postgresql.use_pg_rewind = true;
  b.put(b.etcd.config, config);
  b.endless.insert("rewind");
  b.postgres_ends(false);
  b.view.upstream = UpstreamHistory{"a", b.view.now, 7, 0, 2, Lsn{0x9000}, {{1, Lsn{0x800}}}, {}, false, {}, false};
  b.run("wait 1s");
  EXPECT_EQ(b.given["rewind"], 0) << b.state;
  b.put(b.etcd.sync, model::SyncState{"a", 0, {}});
  b.run("wait 1s");
  EXPECT_GE(b.given["rewind"], 1) << b.state;
}

TEST(MixedCluster, a_diverged_member_does_not_block_patroni) {
  MixedRig b("b", model::SyncMode::off, {"a", "c"});
  b.ends["c"] = Lsn{0x800};
  b.adjust_peer = [](const std::string&, Peer& peer) { peer.timeline = 2; };
  b.lose("a");
  EXPECT_EQ(b.leader(), "");
  EXPECT_EQ(b.view.pg.process, model::PgProcess::stopped);
}

TEST(MixedCluster, the_lock_is_released_only_to_a_candidate_with_the_shutdown_record) {
  for (const bool complete : {true, false}) {
    MixedRig a("a", model::SyncMode::quorum, {"b"});
    a.adjust_peer = [&](const std::string&, Peer& peer) { peer.reported_lsn = Lsn{a.end.bytes - (complete ? 0 : 8)}; };
    a.request("a", "b");
    a.run("wait 6s");
    EXPECT_EQ(a.given["stop_pg"], 1);
    EXPECT_EQ(a.leader(), complete ? "" : "a") << a.state;
    EXPECT_EQ(a.etcd.failover->value.candidate, complete ? "b" : "");
  }
}

TEST(ManualFailover, overrides_lag_and_position_in_asynchronous_mode) {
  MixedRig b("b", model::SyncMode::off, {});
  b.put(b.etcd.status, model::Status{Lsn{0x9000000}, {}, {}});
  b.ends["c"] = Lsn{0x9000};
  b.lose("a");
  b.run("wait 10s");
  EXPECT_EQ(b.leader(), "");
  b.run("b: asked to lead");
  EXPECT_EQ(b.leader(), "b") << b.state;
  EXPECT_FALSE(b.etcd.failover->value.present());
}

TEST(ManualFailover, a_voter_catches_up_before_it_takes_over) {
  MixedRig b("b", model::SyncMode::quorum, {});
  b.ends["c"] = Lsn{0x9000};
  b.lose("a");
  b.run("b: asked to lead\nc: promises\nwait 1s");
  ASSERT_EQ(b.leader(), "b") << b.state;
  EXPECT_EQ(b.view.pg.timeline_starts.at(2), Lsn{0x9000});
}

TEST(ManualFailover, is_refused_without_a_quorum) {
  MixedRig b("b", model::SyncMode::quorum, {});
  b.lose("c");
  b.lose("a");
  b.run("b: asked to lead\nwait 10s");
  EXPECT_EQ(b.leader(), "");
  EXPECT_FALSE(b.etcd.failover->value.present());
  ASSERT_TRUE(b.etcd.switchover);
  EXPECT_TRUE(b.etcd.switchover->value.reason.ends_with("pgdba cluster recover"));
}

}  // namespace
}  // namespace pgdba::ha
