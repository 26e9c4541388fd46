#include <gtest/gtest.h>

#include <optional>

#include "base/lsn.h"
#include "base/time.h"
#include "ha/action.h"
#include "ha/etcd/disk_record.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/lock/leader_lock.h"
#include "ha/member/local_server.h"
#include "ha/member/requests.h"
#include "ha/replica/data_replacement.h"
#include "ha/replica/divergence.h"
#include "ha/replica/leader_history.h"
#include "ha/replica/missing_wal.h"
#include "ha/replica/rejoin.h"
#include "ha/replica/wal_source.h"
#include "ha/standby_cluster/remote_primary.h"
#include "ha/view.h"
#include "ha/waits.h"
#include "unit/ha/parts/scene.h"

namespace pgdba::ha::parts_test {
namespace {

struct ComparedReplica : Scene {
  ComparedReplica() : Scene("b") {}

  EtcdTracker etcd{};
  LocalServer server{};
  Requests requests{};
  LeaderHistory history{etcd, server};
  DataReplacement replacement{requests};
  RemotePrimary remote{replacement};
};

// Whether a rewind begins after `change` was applied to a scene that meets every condition.
bool rejoin_touches_data(void (*change)(Scene&)) {
  ComparedReplica it;
  const LeaderLock lock(it.rules);
  const MissingWal missing_wal(it.history);
  Rejoin rejoin(it.etcd, lock, it.requests, it.history, missing_wal, it.replacement, it.remote);
  it.stop_server();
  it.keys.sync->value = {"a", 0, {"c"}};
  it.view.upstream = it.history_of("a");
  Peer& agent = it.probed("a");
  agent.is_primary = agent.running = true;
  change(it);
  rejoin.replace(it.step(), "diverged", false);
  return it.emitted<MarkNovote>().has_value();
}

TEST(RejoinPart, ReplacesDataOnlyIfEveryConditionHolds) {
  EXPECT_TRUE(rejoin_touches_data([](Scene&) {}));
  EXPECT_FALSE(rejoin_touches_data([](Scene& it) { it.keys.sync->value.standbys.insert("b"); }));  // W9
  EXPECT_FALSE(rejoin_touches_data([](Scene& it) { it.member("a").ready_term = 0; }));             // R2
  EXPECT_FALSE(rejoin_touches_data([](Scene& it) { it.view.upstream->asked_at -= 3s; }));
  EXPECT_FALSE(rejoin_touches_data([](Scene& it) { it.view.upstream->system_id = 8; }));
  EXPECT_FALSE(rejoin_touches_data([](Scene& it) { it.view.peers.clear(); }));
}

TEST(DivergencePart, FindsNothingOnlyForAnAncestorOfTheLeader) {
  ComparedReplica it;
  const DiskRecord disk(std::nullopt);
  Divergence divergence(it.etcd, disk, it.history, it.replacement, it.remote);
  it.keys.term->value = {2, "a", "b", "failover", 2};
  it.etcd.observe(it.step());
  EXPECT_EQ(divergence.find(it.step()).remedy, Divergence::Remedy::unknown);

  it.view.upstream = it.history_of("a");
  it.view.upstream->timeline = 2;
  it.view.upstream->ends[1] = Lsn{1000};
  EXPECT_EQ(divergence.find(it.step()).remedy, Divergence::Remedy::none);
  it.view.upstream->ends[1] = Lsn{999};
  EXPECT_EQ(divergence.find(it.step()).remedy, Divergence::Remedy::rewind);
  it.keys.timelines[2].value = {.term = 2, .node = "a", .nonce = "m", .parent = 1, .replaces_older_copy = true};
  EXPECT_EQ(divergence.find(it.step()).remedy, Divergence::Remedy::keep);  // R8

  // Positions on another timeline with the same number prove nothing (R1).
  it.view.upstream->ends[1] = Lsn{1000};
  it.pg.timeline_nonces[1] = "other";
  EXPECT_EQ(divergence.find(it.step()).remedy, Divergence::Remedy::clone);
}

// A member kept its WAL after the operator had forced a leader without it, because the fork preceded the recovery.
TEST(DivergencePart, RewindsToAnEarlierForkOfAForcedLeader) {
  const auto remedy = [](uint32_t forced_timeline) {
    ComparedReplica it;
    const DiskRecord disk(std::nullopt);
    Divergence divergence(it.etcd, disk, it.history, it.replacement, it.remote);
    it.keys.term->value = {3, "a", "b", "failover", 3};
    it.keys.timelines[2].value = {.term = 2, .node = "a", .nonce = "m", .parent = 1, .replaces_older_copy = true};
    it.keys.timelines[3].value = {.term = 3, .node = "a", .nonce = "n", .parent = 2};
    it.keys.timelines[4].value = {.term = 4, .node = "c", .nonce = "o", .parent = 3};
    it.keys.timelines[forced_timeline].value.forced = true;
    it.etcd.observe(it.step());
    it.view.upstream = it.history_of("a");
    it.view.upstream->timeline = 3;
    it.view.upstream->ends = {{1, Lsn{999}}, {2, Lsn{2000}}};
    return divergence.find(it.step()).remedy;
  };
  EXPECT_EQ(remedy(3), Divergence::Remedy::rewind);
  EXPECT_EQ(remedy(1), Divergence::Remedy::keep) << "the recovery preceded the fork";
  EXPECT_EQ(remedy(4), Divergence::Remedy::keep) << "the forced timeline is not the leader's";
}

TEST(DivergencePart, KeepsAcknowledgedWalUnlessItsLossWasChosen) {
  const auto remedy = [](Lsn acknowledged, bool elected) {
    ComparedReplica it;
    model::ClusterRecord record = scene_record();
    record.timelines[1] = it.keys.timelines[1].value;
    record.acknowledged = {1, 1, acknowledged};
    const DiskRecord disk(record);
    Divergence divergence(it.etcd, disk, it.history, it.replacement, it.remote);
    it.keys.term->value = {2, "a", "b", "failover", 2};
    it.keys.timelines[2].value = {
        .term = 2, .node = "a", .nonce = "m", .parent = 1, .begins = Lsn{900}, .lossless = elected};
    it.etcd.observe(it.step());
    it.view.upstream = it.history_of("a");
    it.view.upstream->timeline = 2;
    it.view.upstream->ends[1] = Lsn{900};
    return divergence.find(it.step()).remedy;
  };
  EXPECT_EQ(remedy(Lsn{901}, true), Divergence::Remedy::keep);  // R9
  EXPECT_EQ(remedy(Lsn{900}, true), Divergence::Remedy::rewind);
  EXPECT_EQ(remedy(Lsn{901}, false), Divergence::Remedy::rewind);
}

TEST(DataReplacementPart, StopsTheServerAndMarksTheDataBeforeARewind) {
  Scene it("b");
  Requests requests;
  DataReplacement replacement(requests);
  const auto rewinds = [&] {
    replacement.replace(it.step(), "diverged", false, "a", it.member("a").conn_url);
    return it.emitted<Rewind>().has_value();
  };
  EXPECT_FALSE(rewinds());
  it.finish<StopPg>();
  it.stop_server();
  EXPECT_FALSE(rewinds());
  it.finish<MarkNovote>();
  it.pg.novote = true;
  EXPECT_TRUE(rewinds());
}

TEST(DataReplacementPart, ClonesAVoterNeitherFromTheLeaderNorFromABackup) {
  for (const bool is_voter : {true, false}) {
    for (const bool has_leader : {true, false}) {
      Scene it(is_voter ? "b" : "d");
      Requests requests;
      DataReplacement replacement(requests);
      it.self.has_no_leader_method = true;
      it.pg = {};
      if (!has_leader) it.keys.leader.reset();
      has_leader ? replacement.clone_leader(it.step(), "empty") : replacement.clone_without_leader(it.step(), false);
      EXPECT_EQ(it.emitted<Clone>().has_value(), !is_voter) << "has_leader: " << has_leader;
    }
  }
}

// A failing clone used to be repeated every two seconds, each time with a checkpoint and a WAL segment.
TEST(DataReplacementPart, DoublesTheDelayAfterEachFailedCloneOfATerm) {
  Scene it("d");
  Requests requests;
  DataReplacement replacement(requests);
  it.pg = {};
  const auto clones_after = [&](Duration elapsed) {
    replacement.clone_leader(it.step(elapsed), "empty");
    return it.emitted<Clone>().has_value();
  };
  ASSERT_TRUE(clones_after(1s));
  for (const Duration delay : {2s, 4s, 8s, 16s, 32s, 64s, 128s, 256s, 300s, 300s}) {
    it.finish_for<Clone>(replacement, Outcome::failed);
    EXPECT_FALSE(clones_after(delay - 1ms));
    ASSERT_TRUE(clones_after(1ms));
  }
  it.finish_for<Clone>(replacement, Outcome::failed);
  ++it.keys.term->value.term;
  EXPECT_TRUE(clones_after(1s));
}

TEST(WalSourcePart, UsesARelayOnlyOutsideTheSyncSetAndWhileItDelivers) {
  Scene it("b");
  const EtcdTracker etcd;
  WalSource source(etcd);
  it.self.tags.other["replicatefrom"] = R"("c")";
  it.member("c").replication_state = "streaming";
  it.member("a").xlog_location = Lsn{2000};
  const auto relay_after = [&](Duration elapsed) {
    source.choose(it.step(elapsed));
    return source.relay();
  };
  EXPECT_EQ(relay_after(20ms), "");

  it.keys.sync->value = {"a", 0, {"c"}};
  it.pg.answers->streaming_from = "c";
  EXPECT_EQ(relay_after(20ms), "c");
  EXPECT_EQ(relay_after(waits::kRelayDelivers - 1ms), "c");
  EXPECT_EQ(relay_after(1ms), "");
}

}  // namespace
}  // namespace pgdba::ha::parts_test
