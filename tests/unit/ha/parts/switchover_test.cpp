
#include <gtest/gtest.h>

#include "base/lsn.h"
#include "ha/lock/leader_lock.h"
#include "ha/switchover/candidate_choice.h"
#include "ha/switchover/lock_offer.h"
#include "model/cluster.h"
#include "model/key.h"
#include "unit/ha/parts/scene.h"

namespace pgdba::ha::parts_test {
namespace {

struct OfferingLeader : Scene {
  OfferingLeader() : Scene("a") { hold(lock); }

  LeaderLock lock{rules};
  LockOffer offer{lock};
};

TEST(LockOfferPart, APublishedOfferIsCanceledByCompareAndSwap) {
  OfferingLeader it;
  EXPECT_TRUE(it.offer.none_stands(it.step()));
  it.offer.make_unplanned(it.step(), "b", Lsn{1000}, "crash", "crash");
  it.keys.switchover = {it.written<model::Switchover>(KeyKind::switchover).value(), 101, 101, 0};
  it.offer.completed(it.finish<Txn>());

  EXPECT_FALSE(it.offer.none_stands(it.step()));
  EXPECT_EQ(it.compared(KeyKind::switchover), 101);
  EXPECT_EQ(it.compared(KeyKind::leader), 50);
  it.keys.switchover = {it.written<model::Switchover>(KeyKind::switchover).value(), 102, 101, 0};
  EXPECT_EQ(it.keys.switchover->value.state, model::Switchover::State::aborted);
  it.offer.completed(it.finish<Txn>());
  EXPECT_TRUE(it.offer.none_stands(it.step()));
}

TEST(LockOfferPart, AnUnansweredOfferStandsAlthoughNoKeyShowsIt) {
  OfferingLeader it;
  it.offer.make_unplanned(it.step(), "b", Lsn{1000}, "crash", "crash");
  it.offer.completed(it.finish<Txn>(Outcome::unknown));
  EXPECT_FALSE(it.offer.none_stands(it.step()));

  it.offer.completed(it.finish<Txn>(Outcome::failed));
  EXPECT_FALSE(it.offer.none_stands(it.step()));
  it.offer.completed(it.finish<Txn>());
  EXPECT_TRUE(it.offer.none_stands(it.step()));
}

TEST(CandidateChoicePart, TheCandidateMustStream) {
  Scene it("a");
  CandidateChoice choice;
  EXPECT_EQ(choice.choose(it.step(), "b", false).name, "b");

  it.pg.answers->replication.front().state = "catchup";
  EXPECT_EQ(choice.choose(it.step(), "b", false).name, "");
  EXPECT_EQ(choice.choose(it.step(), "", false).name, "c");
}

TEST(CandidateChoicePart, ALaggingCandidateMustReachThePositionAtWhichTheSearchBegan) {
  Scene it("a");
  CandidateChoice choice;
  it.config().maximum_lag_on_failover = 100;
  it.pg.answers->insert_lsn = Lsn{2000};
  EXPECT_EQ(choice.choose(it.step(), "b", false).name, "");
  EXPECT_TRUE(choice.awaits_catch_up(it.same_step()));

  it.pg.answers->insert_lsn = Lsn{3000};
  it.pg.answers->replication.front().flush = Lsn{2000};
  EXPECT_EQ(choice.choose(it.step(), "b", false).name, "b");
}

}  // namespace
}  // namespace pgdba::ha::parts_test
