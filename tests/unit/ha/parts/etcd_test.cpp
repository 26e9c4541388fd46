#include <gtest/gtest.h>

#include <optional>

#include "base/time.h"
#include "ha/action.h"
#include "ha/etcd/disk_record.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/step/step.h"
#include "ha/waits.h"
#include "model/local.h"
#include "unit/ha/parts/scene.h"

namespace pgdba::ha::parts_test {
namespace {

// Returns true if that step has detected a reset.
bool track_etcd(EtcdTracker& etcd, const Step& step) {
  const bool reset = etcd.detect_reset(step);
  etcd.observe(step);
  return reset;
}

TEST(EtcdTrackerPart, DoubtsARestoredEtcdUntilTheLeaderHasRewrittenItsKeys) {
  Scene it("b");
  EtcdTracker etcd;
  EXPECT_FALSE(track_etcd(etcd, it.step()));
  EXPECT_FALSE(etcd.doubted(it.same_step()));
  it.keys.revision = 90;
  EXPECT_TRUE(track_etcd(etcd, it.step()));

  it.keys.leader->mod = ++it.keys.revision;
  track_etcd(etcd, it.step());
  EXPECT_TRUE(etcd.doubted(it.same_step()));
  it.keys.sync->mod = ++it.keys.revision;
  track_etcd(etcd, it.step());
  EXPECT_FALSE(etcd.doubted(it.same_step()));
}

TEST(EtcdTrackerPart, ANewAgentCountsTheLastLeaseFromItsOwnStart) {
  Scene it("b");
  EtcdTracker etcd;
  it.keys.leader.reset();
  track_etcd(etcd, it.step());
  const BootTime started_at = it.view.now;
  track_etcd(etcd, it.step(1s));
  EXPECT_EQ(etcd.last_lease_end(it.same_step()), started_at + 3s);

  it.keys.leader = {"c", 70, 70, 5};
  track_etcd(etcd, it.step());
  EXPECT_EQ(etcd.last_lease_end(it.same_step()), it.view.now + 3s);
}

TEST(DiskRecordPart, CountsOnlyWhatIsCertainlyOnDisk) {
  Scene it("b");
  DiskRecord disk(std::nullopt);
  disk.update(it.step(), false);
  EXPECT_FALSE(disk.record());
  it.finish_for<KeepRecord>(disk, Outcome::failed);
  EXPECT_FALSE(disk.names(it.step(), {"c"}));

  disk.update(it.step(waits::kRetry), false);
  it.finish_for<KeepRecord>(disk);
  EXPECT_TRUE(disk.names(it.step(), {"a", "b", "c"}));
}

TEST(DiskRecordPart, KeepsAbsentMembersAndIgnoresAResetEtcd) {
  Scene it("b");
  DiskRecord disk(scene_record());
  it.keys.members.erase("a");
  it.keys.term->value = {2, "c", "a", "failover", 2};
  disk.update(it.step(), true);
  EXPECT_FALSE(it.emitted<KeepRecord>());

  disk.update(it.step(), false);
  const model::ClusterRecord record = it.emitted<KeepRecord>().value().record;
  EXPECT_EQ(record.leader, "c");
  EXPECT_EQ(record.members, scene_record().members);
}

}  // namespace
}  // namespace pgdba::ha::parts_test
