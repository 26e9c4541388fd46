// A pooler's part of max_connections, and the order in which pools get it.
#include "pool/pools/server_limit.h"

#include <gtest/gtest.h>

#include "pool/pools/connections.h"

namespace pgdba::pool {
namespace {

struct ServerLimitTest : ::testing::Test {
  // Connects until the limit is reached, beside `foreign` connections. Returns the number of the pooler's.
  size_t fill(int foreign) {
    SlotRequest request(limit, &pools[0], 0);
    while (std::unique_ptr<Slot> slot = limit->take(request, 0, now)) {
      limit->arrived(*slot);
      if (!limit->measured(*slot, ServerCapacity{97, foreign + static_cast<int>(held.size()) + 1}, now)) break;
      held.push_back(std::move(slot));
    }
    return held.size();
  }

  std::shared_ptr<ServerLimit> limit = std::make_shared<ServerLimit>();
  std::array<Pool, 3> pools;
  std::vector<std::unique_ptr<Slot>> held;
  int64_t now = 1'000'000'000;
};

TEST_F(ServerLimitTest, a_tenth_stays_free_beside_foreign_connections) {
  EXPECT_EQ(fill(30), 97 - 30 - 9U);
}

TEST_F(ServerLimitTest, half_of_a_small_rest_is_used) {
  EXPECT_EQ(fill(89), 4U);
}

TEST_F(ServerLimitTest, few_connect_at_once_before_the_first_measurement) {
  SlotRequest request(limit, &pools[0], 0);
  while (std::unique_ptr<Slot> slot = limit->take(request, 0, now)) held.push_back(std::move(slot));
  EXPECT_EQ(held.size(), 20U);
  EXPECT_EQ(limit->claim(), ServerLimit::kNone);
}

TEST_F(ServerLimitTest, the_pool_with_the_fewest_servers_goes_first_and_then_the_earliest) {
  fill(0);
  SlotRequest large(limit, &pools[0], 0), early(limit, &pools[1], 1), late(limit, &pools[2], 0);
  EXPECT_FALSE(limit->take(large, 5, now));
  EXPECT_EQ(limit->claim(), 7);
  EXPECT_FALSE(limit->take(early, 0, now));
  EXPECT_FALSE(limit->take(late, 0, now));
  EXPECT_EQ(limit->claim(), 1);
  held.pop_back();
  EXPECT_EQ(limit->claim(), ServerLimit::kNone);
  EXPECT_FALSE(limit->take(late, 0, now));
  EXPECT_FALSE(limit->take_spare());
  EXPECT_EQ(limit->next_on(0), nullptr);
  EXPECT_EQ(limit->next_on(1), &pools[1]);
  EXPECT_TRUE(limit->take(early, 0, now));
  EXPECT_EQ(limit->next_on(0), &pools[2]);
}

TEST_F(ServerLimitTest, an_urgent_request_gets_a_slot_of_the_headroom) {
  fill(0);
  SlotRequest first(limit, &pools[0], 0), second(limit, &pools[1], 0);
  const std::unique_ptr<Slot> slot = limit->take(first, SlotRequest::kUrgent, now);
  EXPECT_TRUE(slot);
  EXPECT_FALSE(limit->take(second, SlotRequest::kUrgent, now));
}

TEST_F(ServerLimitTest, a_waiting_pool_finds_out_whether_foreign_connections_have_ended) {
  fill(50);
  SlotRequest request(limit, &pools[1], 0);
  EXPECT_FALSE(limit->take(request, 0, now));
  now += 3'000'000;
  std::unique_ptr<Slot> slot = limit->take(request, 0, now);
  ASSERT_TRUE(slot);
  limit->arrived(*slot);
  EXPECT_FALSE(limit->measured(*slot, ServerCapacity{97, 89}, now));
  EXPECT_TRUE(limit->measured(*slot, ServerCapacity{97, 39}, now));
  held.push_back(std::move(slot));
  EXPECT_EQ(fill(0), 88U);
}

TEST_F(ServerLimitTest, the_share_applies_only_while_another_pooler_has_waiting_clients) {
  limit->set_demand({.own = 300, .others = {300}, .others_wait = false});
  EXPECT_EQ(fill(0), 88U);
  limit->set_demand({.own = 300, .others = {300}, .others_wait = true});
  while (limit->claim() == ServerLimit::kExcess) held.pop_back();
  EXPECT_EQ(held.size(), 45U);
}

TEST(PoolerShare, what_a_pooler_cannot_use_goes_to_the_others) {
  EXPECT_EQ(share_of(90, {.own = 500, .others = {100, 100}}), 30);
  EXPECT_EQ(share_of(90, {.own = 500, .others = {0, 8}}), 78);
  EXPECT_EQ(share_of(90, {.own = 8, .others = {0, 500}}), 10);
  EXPECT_EQ(share_of(90, {.own = 0, .others = {0, 0}}), 30);
  EXPECT_EQ(share_of(2, {.own = 5, .others = {5, 5, 5}}), 1);
}

}  // namespace
}  // namespace pgdba::pool
