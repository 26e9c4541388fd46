#include "ha/hooks.h"

#include <gtest/gtest.h>

#include <cstdint>

#include "base/lsn.h"
#include "base/time.h"
#include "ha/action.h"
#include "ha/election/eligibility.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/hooks/promotion_checks.h"
#include "ha/hooks/watchdog.h"
#include "ha/lock/leader_lock.h"
#include "ha/member/local_server.h"
#include "ha/slots/slot_keeper.h"
#include "ha/switchover/lock_offer.h"
#include "ha/view.h"
#include "model/cluster.h"
#include "model/key.h"
#include "unit/ha/parts/scene.h"

namespace pgdba::ha::parts_test {
namespace {

// A standby that has acquired the lock.
struct CheckedPromotion : Scene {
  CheckedPromotion() : Scene("a") {
    pg.answers->in_recovery = true;
    config().postgresql.use_slots = false;  // so that the local lane stays idle
    view.hooks.has_pre_promote = true;
    hold(lock);
  }
  uint64_t ordered_run() { return checks.orders(step(), {.held_until = lock.deadline()}).pre_promote_run; }

  EtcdTracker etcd{};
  LeaderLock lock{rules};
  LocalServer server{};
  Eligibility eligibility{};
  LockOffer offer{lock};
  SlotKeeper slots{lock};
  PromotionChecks checks{etcd, lock, server, eligibility, offer, slots};
};

TEST(PromotionChecksPart, PrePromoteCountsOnlyIfTheLockWasHeldThroughout) {
  CheckedPromotion it;
  EXPECT_FALSE(it.checks.await_pre_promote(it.step()));
  const uint64_t interrupted = it.ordered_run();
  EXPECT_EQ(it.checks.orders(it.step(), {}).pre_promote_run, 0U);
  it.view.hooks.finished_run = interrupted;
  EXPECT_FALSE(it.checks.await_pre_promote(it.step()));

  it.view.hooks.finished_run = it.ordered_run();
  EXPECT_TRUE(it.checks.await_pre_promote(it.step()));
}

TEST(PromotionChecksPart, AfterAFailureTheLockIsOfferedOnlyToAMemberWithAllWal) {
  CheckedPromotion it;
  EXPECT_FALSE(it.checks.await_pre_promote(it.step()));
  it.view.hooks.finished_run = it.ordered_run();
  it.view.hooks.run_error = "pre_promote exited with status 1";
  EXPECT_FALSE(it.checks.await_pre_promote(it.step()));
  EXPECT_TRUE(it.checks.canceled());

  Peer& standby = it.probed("b");
  standby.api_answered = standby.running = true;
  standby.timeline = 1;
  standby.position = Lsn{999};
  it.checks.give_up(it.step());
  EXPECT_FALSE(it.emitted<Txn>());
  standby.position = Lsn{1000};
  it.checks.give_up(it.step());
  EXPECT_EQ(it.written<model::Switchover>(KeyKind::switchover).value().to, "b");
}

TEST(PromotionChecksPart, AFailedWatchdogCancelsThePromotionForTheTenure) {
  CheckedPromotion it;
  const auto allows = [&](WatchdogState state) {
    it.view.hooks.watchdog = state;
    return it.checks.await_watchdog(it.step());
  };
  EXPECT_FALSE(allows(WatchdogState::disarmed));
  EXPECT_TRUE(allows(WatchdogState::armed));
  EXPECT_FALSE(allows(WatchdogState::failed));
  EXPECT_FALSE(allows(WatchdogState::armed));
  it.checks.begin_tenure();
  EXPECT_TRUE(allows(WatchdogState::armed));
}

TEST(WatchdogPart, StopsThePrimaryIfTheWatchdogFailsOrIsAboutToExpire) {
  for (const bool fails : {true, false}) {
    Scene it("a");
    it.view.hooks.watchdog = WatchdogState::armed;
    it.view.hooks.stop_by = it.view.now + 1s;
    EXPECT_FALSE(stop_for_watchdog(it.step()));

    if (fails) it.view.hooks.watchdog = WatchdogState::failed;
    EXPECT_TRUE(stop_for_watchdog(it.step(fails ? 20ms : 980ms)));
    EXPECT_EQ(it.emitted<StopPg>().value().mode, StopPg::Mode::immediate);
  }
}

}  // namespace
}  // namespace pgdba::ha::parts_test
