#include <gtest/gtest.h>

#include "base/time.h"
#include "ha/action.h"
#include "ha/bootstrap/external_server.h"
#include "ha/lock/failsafe_consent.h"
#include "ha/lock/failsafe_leader.h"
#include "ha/lock/fence.h"
#include "ha/lock/leader_lock.h"
#include "ha/lock/replica_lease.h"
#include "ha/lock/support.h"
#include "ha/member/local_server.h"
#include "ha/primary/tenure.h"
#include "ha/slots/slot_keeper.h"
#include "model/failsafe.h"
#include "unit/ha/parts/scene.h"

namespace pgdba::ha::parts_test {
namespace {

struct LockHolder : Scene {
  LockHolder() : Scene("a") { hold(lock); }

  LeaderLock lock{rules};
  SlotKeeper slots{lock};
  ReplicaLease lease{lock};
  FailsafeLeader failsafe{lock, lease, slots};
};

struct FencedPrimary : LockHolder {
  LocalServer server{};
  ExternalServer external{lock};
  Tenure tenure{};
  Fence fence{lock, failsafe, server, external, tenure};
};

TEST(FencePart, StopsThePrimaryAtAnotherOwnerExceptInAPause) {
  FencedPrimary it;
  EXPECT_FALSE(it.fence.enforce(it.step()));

  it.keys.leader = {"b", 70, 70, 5};
  it.config().pause = true;
  EXPECT_FALSE(it.fence.enforce(it.step()));
  EXPECT_FALSE(it.emitted<StopPg>());

  it.config().pause = false;
  EXPECT_TRUE(it.fence.enforce(it.step()));
  EXPECT_EQ(it.emitted<StopPg>().value().mode, StopPg::Mode::immediate);
}

TEST(FencePart, ArmsTheGuardianAndStopsThePrimaryBeforeTheDeadline) {
  FencedPrimary it;
  const BootTime deadline = it.lock.deadline().value();
  EXPECT_FALSE(it.fence.enforce(it.step_at(deadline - it.background.budgets.stop_budget - 1ms)));
  it.fence.arm_guardian(it.same_step());
  EXPECT_EQ(it.emitted<SetDeadline>().value().deadline, deadline);

  EXPECT_TRUE(it.fence.enforce(it.step(1ms)));
  EXPECT_TRUE(it.emitted<StopPg>());
}

TEST(ReplicaLeasePart, SupportCountsFromTheHeartbeatAndNeedsEveryPossibleSyncSet) {
  LockHolder it;
  it.config().failure_timeout = it.keys.term->value.failure_timeout = 1s;
  it.member("b").grants_lease = true;
  const auto supported_until = [&] { return it.lease.supported_until(it.view.now, 1s, {}); };
  it.lease.renew(it.step(), {.may_write = true});
  const BootTime sent_at = it.view.now;
  EXPECT_EQ(supported_until(), BootTime{});

  it.step(300ms);
  it.finish_for<SendHeartbeat>(it.lease);
  EXPECT_EQ(supported_until(), sent_at + Support::usable(1s));

  // If this write is applied, "c" can elect itself without "b" (Q6).
  it.lease.note_sync_write(99, {"a", 0, {"c"}});
  EXPECT_EQ(supported_until(), BootTime{});
}

TEST(FailsafeLeaderPart, ExtendsTheDeadlineOnlyWithEveryConsent) {
  LockHolder it;
  it.config().failsafe_mode = true;
  // The voter "c" is required although the key lacks it.
  it.keys.failsafe = {{{"a", "http://a"}, {"b", "http://b"}}, 70, 70, 0};
  it.lease.renew(it.step(), {.may_write = true});  // ReplicaLease tracks the voters
  it.failsafe.renew(it.same_step(), {.may_write = true});
  EXPECT_FALSE(it.emitted<RequestConsent>());
  it.failsafe.renew(it.step(600ms), {.may_write = true, .disk_hangs = true});
  EXPECT_FALSE(it.emitted<RequestConsent>());

  it.failsafe.renew(it.step(), {.may_write = true});
  const BootTime sent_at = it.view.now;
  it.failsafe.completed(it.finish<RequestConsent>());
  it.failsafe.renew(it.step(), {.may_write = true});
  EXPECT_EQ(it.failsafe.lock_deadline(), it.lock.deadline());

  it.failsafe.completed(it.finish<RequestConsent>());
  it.failsafe.renew(it.step(), {.may_write = true});
  EXPECT_EQ(it.failsafe.lock_deadline(), sent_at + 3s - it.background.budgets.margin);
}

TEST(FailsafeConsentPart, IsRefusedByAVoterAndBindsTheNextAgent) {
  Scene it("b");
  it.config().failsafe_mode = true;
  it.keys.leader.reset();
  FailsafeConsent consent(Duration{});
  const model::ConsentRequest request{"a", "", "", {}, "b", 1, 3s};
  consent.prepare_reply(it.step(), {.votes = true});
  EXPECT_EQ(consent.answer(request, "b", it.rules, 3s, it.view.now), model::ConsentReply::unavailable);
  EXPECT_EQ(consent.election_obstacle(it.step(), {}), "");

  consent.prepare_reply(it.step(), {});
  EXPECT_EQ(consent.answer(request, "b", it.rules, 3s, it.view.now), model::ConsentReply::accepted);
  EXPECT_NE(consent.election_obstacle(it.step(), {}), "");

  FailsafeConsent next_agent(consent.for_next_agent(it.view.now));
  next_agent.start(it.step());
  EXPECT_NE(next_agent.election_obstacle(it.step(3s - 1ms), {}), "");
  EXPECT_EQ(next_agent.election_obstacle(it.step(1ms), {}), "");
}

}  // namespace
}  // namespace pgdba::ha::parts_test
