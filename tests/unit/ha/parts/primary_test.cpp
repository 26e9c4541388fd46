#include <gtest/gtest.h>

#include "base/lsn.h"
#include "base/time.h"
#include "ha/action.h"
#include "ha/primary/primary_health.h"
#include "ha/primary/tenure.h"
#include "ha/waits.h"
#include "unit/ha/parts/scene.h"

namespace pgdba::ha::parts_test {
namespace {

TEST(PrimaryHealthPart, GivesUpAnUnobservedPrimaryUnlessItOnlyRefusesTheAgent) {
  for (const bool refuses_agent : {true, false}) {
    Scene it("a");
    PrimaryHealth health;
    it.pg.answers.reset();
    it.pg.access_refused = refuses_agent;
    health.watch(it.step(), false);
    health.watch(it.step(waits::kCannotServe - 1ms), false);
    EXPECT_FALSE(health.cannot_serve(it.same_step()));
    health.watch(it.step(1ms), false);
    EXPECT_EQ(health.cannot_serve(it.same_step()), !refuses_agent);
  }
}

TEST(PrimaryHealthPart, ADiskHangsIfEvenACommitFlushesNothing) {
  Scene it("a");
  PrimaryHealth health;
  it.pg.answers->insert_lsn = Lsn{2000};
  health.watch(it.step(), false);
  // An idle server can have WAL that it need not flush.
  EXPECT_FALSE(health.disk_hangs(it.step(waits::kDiskHangs)));
  health.watch(it.same_step(), false);
  EXPECT_TRUE(it.emitted<WriteWal>());
  EXPECT_TRUE(health.disk_hangs(it.step(waits::kDiskHangs)));

  it.pg.answers->flush_lsn = Lsn{1500};
  health.watch(it.step(), false);
  EXPECT_FALSE(health.disk_hangs(it.same_step()));
}

TEST(TenurePart, NothingOfAnEarlierTenureCounts) {
  Scene it("a");
  Tenure tenure;
  tenure.note_leading(it.step());
  tenure.set_stop_planned(true);
  tenure.checkpoint_after_promotion(it.step());
  tenure.completed(it.finish<Checkpoint>());
  EXPECT_TRUE(tenure.has_led() && tenure.stop_is_planned() && tenure.checkpointed_since_promotion());
  tenure.checkpoint_after_promotion(it.step());
  EXPECT_FALSE(it.emitted<Checkpoint>());

  tenure.begin();
  EXPECT_FALSE(tenure.has_led() || tenure.stop_is_planned() || tenure.checkpointed_since_promotion());
  tenure.checkpoint_after_promotion(it.step());
  EXPECT_TRUE(it.emitted<Checkpoint>());
}

}  // namespace
}  // namespace pgdba::ha::parts_test
