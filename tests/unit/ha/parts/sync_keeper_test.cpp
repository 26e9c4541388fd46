#include "ha/sync/sync_keeper.h"

#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <vector>

#include "base/lsn.h"
#include "ha/etcd/disk_record.h"
#include "ha/lock/leader_lock.h"
#include "ha/lock/replica_lease.h"
#include "ha/sync/standby_streams.h"
#include "model/cluster.h"
#include "model/key.h"
#include "model/local.h"
#include "unit/ha/parts/scene.h"

namespace pgdba::ha::parts_test {
namespace {

struct StreamingPrimary : Scene {
  StreamingPrimary() : Scene("a") { hold(lock); }

  DiskRecord disk{scene_record()};
  LeaderLock lock{rules};
  StandbyStreams streams{disk, lock};
};

struct InheritedSync : StreamingPrimary {
  InheritedSync() { keeper.inherit(); }
  std::optional<model::SyncState> adjust() {
    model::SyncNames names = pg.loaded->sync_names;
    keeper.adjust(step(), names);
    return written<model::SyncState>(KeyKind::sync);
  }

  ReplicaLease lease{lock};
  SyncKeeper keeper{rules, disk, lock, lease, streams};
};

TEST(StandbyStreamsPart, CountsAsAcknowledgedWhatEnoughListedStandbysHaveReplayed) {
  Scene it("a");
  const auto end = [&] { return acknowledged_end(it.step()).value_or(model::Position{}).lsn; };
  it.pg.answers->replication[0].replay = Lsn{800};
  it.pg.answers->replication[1].replay = Lsn{900};
  EXPECT_EQ(end(), Lsn{900});
  it.pg.loaded->sync_names.count = 2;
  EXPECT_EQ(end(), Lsn{800});
  it.pg.loaded->sync_names = {model::SyncNames::Kind::any, 1, {"b"}};
  EXPECT_EQ(end(), Lsn{800});
  it.pg.loaded->sync_names = {};
  EXPECT_EQ(end(), Lsn{});
  it.keys.sync->value = {"a", 0, {}};
  EXPECT_EQ(end(), Lsn{1000});
  it.config().synchronous_mode = model::SyncMode::off;
  EXPECT_EQ(end(), Lsn{});
}

TEST(SyncKeeperPart, RewritesTheKeyUnchangedUntilAWriteIsAcknowledged) {
  InheritedSync it;
  it.pg.answers->replication.pop_back();  // a change is due, but must wait (Y4)
  EXPECT_EQ(it.adjust(), it.keys.sync->value);
  EXPECT_EQ(it.compared(KeyKind::leader), 50);
  EXPECT_EQ(it.compared(KeyKind::sync), 51);

  it.keeper.completed(it.finish<Txn>(Outcome::unknown));
  EXPECT_EQ(it.adjust(), it.keys.sync->value);

  it.keeper.completed(it.finish<Txn>());
  EXPECT_FALSE(it.keeper.uncertain());
  EXPECT_NE(it.adjust(), it.keys.sync->value);
}

TEST(SyncKeeperPart, DoesNothingInATermThatTheDiskRecordLacks) {
  InheritedSync it;
  it.keys.term->value.term = 2;
  EXPECT_FALSE(it.adjust());

  it.disk.update(it.step(), false);
  it.finish_for<KeepRecord>(it.disk);
  EXPECT_TRUE(it.adjust());
}

TEST(StandbyStreamsPart, AStandbyQualifiesWithTheWalThatExistedWhenItConnected) {
  StreamingPrimary it;
  model::ReplicationRow& row = it.pg.answers->replication.back();
  row.flush = Lsn{999};
  EXPECT_EQ(it.streams.update(it.step()), std::vector<std::string>{"b"});

  it.pg.answers->flush_lsn = Lsn{2000};
  row.flush = Lsn{1000};
  EXPECT_EQ(it.streams.update(it.step()), (std::vector<std::string>{"b", "c"}));
}

TEST(StandbyStreamsPart, AStandbyQualifiesOnlyOnceTheDiskRecordNamesIt) {
  StreamingPrimary it;
  it.keys.members["d"] = it.keys.members.at("c");
  it.pg.answers->replication.back().application_name = "d";
  it.disk.update(it.step(), false);
  EXPECT_EQ(it.streams.update(it.step()), std::vector<std::string>{"b"});

  it.finish_for<KeepRecord>(it.disk);
  EXPECT_EQ(it.streams.update(it.step()), (std::vector<std::string>{"b", "d"}));
}

}  // namespace
}  // namespace pgdba::ha::parts_test
