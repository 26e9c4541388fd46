#include <gtest/gtest.h>

#include <cstdint>

#include "base/lsn.h"
#include "base/time.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/patroni/mixed_cluster.h"
#include "ha/step/keys.h"
#include "model/cluster.h"
#include "model/key.h"
#include "unit/ha/parts/scene.h"

namespace pgdba::ha::parts_test {
namespace {

struct MixedObserver : Scene {
  MixedObserver() : Scene("b") { member("c").pgdba_version.clear(); }
  bool termless() {
    ++keys.revision;
    mixed.observe(step(), false);
    return mixed.termless();
  }

  EtcdTracker etcd{};
  MixedCluster mixed{etcd};
};

TEST(MixedClusterPart, OnlyANewTermEndsTheStateAfterPatroniCouldHaveLed) {
  MixedObserver it;
  EXPECT_FALSE(it.termless());
  it.keys.leader.reset();
  EXPECT_TRUE(it.termless());
  it.keys.members.erase("c");
  EXPECT_TRUE(it.termless());

  it.keys.leader = {"a", 104, 104, 9};
  it.keys.term = {model::TermRecord{2, "a", "a", "failover", 2}, 104, 50, 0};
  EXPECT_FALSE(it.termless());
}

TEST(MixedClusterPart, MarksTheEndOfTheTermForAgentsThatNeverSawPatroni) {
  MixedObserver it;
  it.keys.leader = {"c", 70, 70, 5};
  EXPECT_TRUE(it.termless());
  it.mixed.mark_term_as_ended(it.step());

  MixedObserver later;
  later.keys.leader.reset();
  later.keys.members.erase("c");
  EXPECT_FALSE(later.termless());
  later.keys.beat = {it.written<model::Beat>(KeyKind::beat).value(), 80, 80, 0};
  EXPECT_TRUE(later.termless());
}

TEST(MixedClusterPart, ReleasesTheLockOnlyToACandidateWithTheShutdownRecord) {
  Scene it("a");
  it.keys.switchover = {model::Switchover{}, 70, 70, 0};
  it.keys.switchover->value.to = "c";
  it.keys.switchover->value.shutdown_lsn = Lsn{1000};
  const BootTime offered_at = it.view.now;
  const auto releases_at = [&](uint64_t reported) {
    it.probed("c").reported_lsn = Lsn{reported};
    release_to_patroni(it.step(), at_revision(KeyKind::leader, 50), offered_at);
    return it.written<model::Released>(KeyKind::released).has_value();
  };
  EXPECT_FALSE(releases_at(999));
  EXPECT_TRUE(releases_at(1000));
  EXPECT_EQ(it.compared(KeyKind::switchover), 70);
}

}  // namespace
}  // namespace pgdba::ha::parts_test
