#include "ha/lock/lease.h"

#include <gtest/gtest.h>

namespace pgdba::ha {
namespace {

BootTime at(Duration since_boot) { return BootTime(since_boot); }

class LeaseTest : public testing::Test {
 protected:
  // Asks for the next action and answers it; returns what it was.
  std::optional<Body> answer(Completion c) {
    auto body = lease.next(c.sent_at, budgets);
    if (!body) return body;
    lease.sent(++id, *body);
    c.id = id;
    lease.completed(c, budgets);
    return body;
  }
  Completion granted(Duration sent) {
    Completion c;
    c.sent_at = at(sent);
    c.lease = 77;
    c.ttl = 3s;
    c.etcd_term = {1, 5};
    return c;
  }
  Completion kept(Duration sent, Duration ttl = 3s, uint64_t raft_term = 5) {
    Completion c;
    c.sent_at = at(sent);
    c.answered_at = at(sent + 900ms);
    c.ttl = ttl;
    c.etcd_term = {1, raft_term};
    return c;
  }
  Completion proved(Duration sent, bool succeeded = true, uint64_t raft_term = 5) {
    Completion c = kept(sent, 3s, raft_term);
    c.succeeded = succeeded;
    return c;
  }

  Rules rules;
  Budgets budgets = budgets_for(3s);
  Lease lease{rules};
  ActionId id = 0;
};

TEST_F(LeaseTest, acquisition_counts_from_the_last_keepalive_not_from_itself) {  // W14
  answer(granted(10s));
  lease.taking();
  lease.acquired(500, 4, at(12s), budgets);
  EXPECT_EQ(lease.deadline(), at(10s + 3s - budgets.margin));
}

// With a ttl of 3 s, a stall that began just before a renewal left 250 ms, and a busy host failed over.
TEST_F(LeaseTest, a_stall_of_sixty_percent_of_ttl_leaves_half_a_second_to_confirm_the_lock) {
  answer(granted(10s));
  lease.taking();
  lease.acquired(500, 4, at(10s), budgets);
  answer(kept(11s));
  answer(proved(11s));
  const BootTime resumed = lease.wake_at(budgets) + budgets.ttl * 6 / 10;
  EXPECT_GE(lease.deadline(), resumed + 500ms + budgets.stop_budget);
  EXPECT_TRUE(lease.next(lease.wake_at(budgets), budgets));
  EXPECT_EQ(budgets_for(10s).confirm_every, budgets_for(10s).renew_every);
}

// The configuration changed while the lease was granted, and the member took a lease of 2 s for one of 8: it
// renewed it too seldom, and each tenure ended before a second was over.
TEST_F(LeaseTest, a_lease_that_was_asked_for_under_another_ttl_is_replaced) {
  auto body = lease.next(at(10s), budgets);
  ASSERT_TRUE(body);
  lease.sent(1, *body);
  Completion c = granted(10s);
  c.id = 1;
  Budgets longer = budgets_for(8s);
  lease.completed(c, longer);
  body = lease.next(at(10s + 10ms), longer);
  ASSERT_TRUE(body && std::holds_alternative<GrantLease>(*body));
  EXPECT_EQ(std::get<GrantLease>(*body).ttl, 8s);
}

TEST_F(LeaseTest, a_keepalive_answered_while_an_acquisition_is_under_way_does_not_count) {  // L1: a deposed leader answers it, too
  answer(granted(10s));
  lease.taking();
  ASSERT_TRUE(answer(kept(12s)));
  lease.acquired(500, 4, at(13s), budgets);
  EXPECT_EQ(lease.deadline(), at(10s + 3s - budgets.margin));
}

TEST_F(LeaseTest, an_acquisition_in_another_raft_term_than_the_keepalive_proves_no_deadline) {  // L1
  answer(granted(10s));
  lease.taking();
  lease.acquired(500, 4, at(10s + 1ms), budgets, {1, 6});
  EXPECT_LE(lease.deadline(), at(10s));
  EXPECT_TRUE(lease.owns_lock());
}

TEST_F(LeaseTest, a_rebuilt_etcd_may_have_the_same_raft_term_as_the_one_that_answered_the_keepalive) {  // L1
  answer(granted(10s));
  lease.taking();
  EtcdTerm rebuilt{2, 5};
  lease.acquired(500, 4, at(10s + 1ms), budgets, rebuilt);
  EXPECT_LE(lease.deadline(), at(10s));
  Completion c = proved(11s);
  c.etcd_term = rebuilt;
  answer(kept(11s));
  answer(c);
  EXPECT_LE(lease.deadline(), at(10s)) << "the keepalive was another etcd's";
}

TEST_F(LeaseTest, answers_of_an_etcd_that_was_replaced_do_not_count) {  // W13
  answer(granted(10s));
  auto body = lease.next(at(11s), budgets);
  ASSERT_TRUE(body && std::holds_alternative<KeepAlive>(*body));
  lease.sent(99, *body);
  lease.forget_answers();
  Completion late = kept(11s);
  late.id = 99;
  lease.completed(late, budgets);
  EXPECT_FALSE(lease.spare_fresh(at(11s), budgets)) << "it was under way when etcd was replaced";
}

TEST_F(LeaseTest, the_lock_is_not_acquired_with_a_lease_shorter_than_the_configured_ttl) {
  answer(granted(10s));
  EXPECT_TRUE(lease.spare_fresh(at(10s), budgets));
  Budgets longer = budgets;
  longer.ttl *= 2;
  EXPECT_FALSE(lease.spare_fresh(at(10s), longer));
}

TEST_F(LeaseTest, a_lease_for_a_new_ttl_is_replaced_if_it_expires_before_the_move) {
  answer(granted(10s));
  lease.taking();
  lease.acquired(500, 4, at(10s), budgets);
  answer(kept(10s));
  answer(proved(10s));
  budgets = budgets_for(4s);
  Completion second = granted(11s);
  second.lease = 78;
  answer(second);
  ASSERT_EQ(lease.move_to(), 78);
  EXPECT_TRUE(lease.move_is_timely(at(12s), budgets));
  EXPECT_FALSE(lease.move_is_timely(at(13s), budgets));
  EXPECT_FALSE(lease.move_is_timely(at(12s), budgets_for(30s))) << "ttl was changed again";
  Completion third = granted(15s);
  third.lease = 79;
  answer(third);
  EXPECT_EQ(lease.move_to(), 79);
}

TEST_F(LeaseTest, a_keepalive_alone_does_not_move_the_deadline) {  // L1
  answer(granted(10s));
  lease.taking();
  lease.acquired(500, 4, at(10s), budgets);
  auto before = lease.deadline();
  auto body = answer(kept(11s));
  ASSERT_TRUE(body && std::holds_alternative<KeepAlive>(*body));
  EXPECT_EQ(lease.deadline(), before);
  body = answer(proved(11s + 10ms));
  ASSERT_TRUE(body && std::holds_alternative<ProveLock>(*body));
  EXPECT_EQ(std::get<ProveLock>(*body).leader_mod, 500);
  EXPECT_EQ(lease.deadline(), at(11s + 3s - budgets.margin)) << "from the sending of the keepalive";
}

TEST_F(LeaseTest, a_proof_under_another_raft_term_proves_nothing) {  // L1
  answer(granted(10s));
  lease.taking();
  lease.acquired(500, 4, at(10s), budgets);
  auto before = lease.deadline();
  answer(kept(11s, 3s, 5));
  answer(proved(11s, true, 6));
  EXPECT_EQ(lease.deadline(), before);
  EXPECT_FALSE(lease.lost());
  EXPECT_TRUE(lease.next(at(11s + 1ms), budgets)) << "it asks again at once";
}

TEST_F(LeaseTest, the_shorter_ttl_counts) {  // L2
  answer(granted(10s));
  lease.taking();
  lease.acquired(500, 4, at(10s), budgets);
  answer(kept(11s, 2s));
  answer(proved(11s));
  EXPECT_EQ(lease.deadline(), at(11s + 2s - budgets.margin));
}

TEST_F(LeaseTest, a_lost_compare_loses_the_lock) {
  answer(granted(10s));
  lease.taking();
  lease.acquired(500, 4, at(10s), budgets);
  answer(kept(11s));
  answer(proved(11s, false));
  EXPECT_TRUE(lease.lost());
  EXPECT_FALSE(lease.owns_lock());
}

// etcd 3.4.23 ended a lease that had been renewed, and the primary stopped although nobody else wanted the lock.
TEST_F(LeaseTest, a_lock_that_vanished_with_its_lease_waits_for_a_new_one) {  // L7
  answer(granted(10s));
  lease.taking();
  lease.acquired(500, 4, at(10s), budgets);
  answer(kept(11s, 0s));
  EXPECT_FALSE(lease.lost());
  EXPECT_TRUE(lease.vanished());
  EXPECT_FALSE(lease.may_take_back());
  EXPECT_EQ(lease.deadline(), at(10s + 3s - budgets.margin)) << "as it was proved";
  auto body = answer(granted(11s + 1ms));
  ASSERT_TRUE(body && std::holds_alternative<GrantLease>(*body)) << "at once";
  EXPECT_TRUE(lease.may_take_back());
  EXPECT_EQ(lease.deadline(), at(10s + 3s - budgets.margin)) << "a lease alone is no lock";
  lease.moved(510, budgets);
  EXPECT_FALSE(lease.vanished());
  EXPECT_EQ(lease.lock_mod(), 510);
  EXPECT_EQ(lease.deadline(), at(11s + 1ms + 3s - budgets.margin));
}

TEST_F(LeaseTest, a_key_that_vanishes_during_a_renewal_gets_a_new_lease_at_once) {  // L7
  answer(granted(10s));
  lease.taking();
  lease.acquired(500, 4, at(10s), budgets);
  lease.sent(++id, KeepAlive{77});
  lease.vanish();
  Completion renewal = kept(11s);
  renewal.id = id;
  lease.completed(renewal, budgets);
  const auto body = lease.next(at(11s + 1ms), budgets);
  EXPECT_TRUE(body && std::holds_alternative<GrantLease>(*body));
}

TEST_F(LeaseTest, a_key_that_is_not_there_is_not_another_owner) {  // L7
  answer(granted(10s));
  lease.taking();
  lease.acquired(500, 4, at(10s), budgets);
  answer(kept(11s));
  Completion c = proved(11s, false);
  c.key_absent = true;
  answer(c);
  EXPECT_TRUE(lease.vanished());
  EXPECT_FALSE(lease.lost());
  lease.forget_lock();
  EXPECT_FALSE(lease.vanished());
  EXPECT_FALSE(lease.deadline());
}

// A full etcd refuses leases: a changed ttl was asked for again and again, the lease in hand was not kept alive any more, and the
// lock was lost.
TEST_F(LeaseTest, a_refused_lease_for_another_ttl_does_not_cost_the_one_in_hand) {
  answer(granted(10s));
  lease.taking();
  lease.acquired(500, 4, at(10s), budgets);
  answer(kept(10s));
  answer(proved(10s));
  budgets = budgets_for(8s);
  Completion refused = granted(10100ms);
  refused.outcome = Completion::Outcome::failed;
  auto body = answer(refused);
  ASSERT_TRUE(body && std::holds_alternative<GrantLease>(*body));
  body = answer(kept(10200ms));
  EXPECT_TRUE(body && std::holds_alternative<KeepAlive>(*body)) << "at once";
  answer(proved(10200ms));
  EXPECT_FALSE(lease.next(at(10300ms), budgets));
  body = answer(refused);
  EXPECT_FALSE(body) << "once in a period";
  refused.sent_at = at(10100ms + budgets.renew_every);
  body = answer(refused);
  EXPECT_TRUE(body && std::holds_alternative<GrantLease>(*body));
}

TEST_F(LeaseTest, no_answer_moves_nothing_and_one_is_under_way_at_a_time) {  // L2
  answer(granted(10s));
  lease.taking();
  lease.acquired(500, 4, at(10s), budgets);
  auto body = lease.next(at(11s), budgets);
  lease.sent(50, *body);
  EXPECT_FALSE(lease.next(at(11s + 1ms), budgets));
  Completion c = kept(11s);
  c.id = 50;
  c.outcome = Completion::Outcome::unknown;
  auto before = lease.deadline();
  lease.completed(c, budgets);
  EXPECT_EQ(lease.deadline(), before);
  EXPECT_TRUE(lease.next(at(11s + 500ms), budgets)) << "tried again at once";
}

// Found by the simulator: the keepalive of the old lease was answered after the move, and its time of sending became the
// deadline of the new lease, which is older.
TEST_F(LeaseTest, the_answer_for_another_lease_proves_nothing) {  // L2
  answer(granted(10s));
  lease.taking();
  lease.acquired(500, 4, at(10s), budgets);
  Budgets longer = budgets_for(8s);
  auto body = lease.next(at(10s + 1ms), longer);  // urgent: the keepalive of the lease in hand comes first
  lease.sent(60, *body);
  Completion c = kept(10s + 1ms);
  c.id = 60;
  lease.completed(c, longer);
  body = lease.next(at(10s + 2ms), longer);
  lease.sent(61, *body);
  c = proved(10s + 2ms);
  c.id = 61;
  lease.completed(c, longer);
  body = lease.next(at(10s + 3ms), longer);
  ASSERT_TRUE(body && std::holds_alternative<GrantLease>(*body));
  lease.sent(62, *body);
  c = granted(10s + 3ms);
  c.id = 62;
  c.lease = 99;
  c.ttl = 8s;
  lease.completed(c, longer);
  ASSERT_EQ(lease.move_to(), 99);
  body = lease.next(at(13s), longer);
  ASSERT_TRUE(body && std::holds_alternative<KeepAlive>(*body));
  lease.sent(63, *body);
  lease.begin_move();
  lease.moved(510, longer);
  auto moved_deadline = lease.deadline();
  c = kept(13s);
  c.id = 63;
  lease.completed(c, longer);
  auto next = lease.next(at(13s + 1ms), longer);
  EXPECT_TRUE(next && std::holds_alternative<KeepAlive>(*next)) << "asked again, for the lease that holds the lock now";
  EXPECT_EQ(lease.deadline(), moved_deadline);
}

TEST_F(LeaseTest, no_proof_is_sent_while_the_lock_moves_to_another_lease) {  // L5
  answer(granted(10s));
  lease.taking();
  lease.acquired(500, 4, at(10s), budgets);
  lease.begin_move();
  auto body = answer(kept(11s));
  ASSERT_TRUE(body && std::holds_alternative<KeepAlive>(*body));
  auto next = lease.next(at(11s + 1ms), budgets);
  EXPECT_FALSE(next && std::holds_alternative<ProveLock>(*next)) << "it would compare the old revision, and look like a lost lock";
}

// An agent that was restarted kept its lock under the lease of the old ttl for ever, and
// renewed it as seldom as the new one allows.
TEST_F(LeaseTest, an_adopted_lock_moves_to_another_ttl_as_well) {
  GuardianPage page;
  page.lease = 31;
  page.leader_mod = 700;
  page.term = 6;
  page.deadline = at(20s);
  lease.adopt(page);
  auto body = answer(kept(18s));
  ASSERT_TRUE(body && std::holds_alternative<KeepAlive>(*body));
  answer(proved(18100ms));
  budgets = budgets_for(30s);
  body = answer(granted(18200ms));
  ASSERT_TRUE(body && std::holds_alternative<GrantLease>(*body));
  EXPECT_EQ(std::get<GrantLease>(*body).ttl, 30s);
  EXPECT_EQ(lease.move_to(), 77);
}

TEST_F(LeaseTest, an_adopted_lock_is_proved_by_the_revision_of_the_page) {  // L5
  GuardianPage page;
  page.guardian_alive = true;
  page.lease = 77;
  page.leader_mod = 500;
  page.term = 4;
  page.deadline = at(20s);
  lease.adopt(page);
  EXPECT_TRUE(lease.owns_lock());
  EXPECT_EQ(lease.deadline(), at(20s)) << "adopting proves nothing";
  answer(kept(19s));
  auto body = answer(proved(19s));
  EXPECT_EQ(std::get<ProveLock>(*body).leader_mod, 500);
  EXPECT_EQ(lease.deadline(), at(19s + 3s - budgets.margin));
}

}  // namespace
}  // namespace pgdba::ha
