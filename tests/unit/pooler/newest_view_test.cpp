#include "pooler/cluster/newest_view.h"

#include <gtest/gtest.h>

#include "wire/pooler_relay.h"

namespace pgdba::pooler {
namespace {

model::ClusterView view_at(model::Revision revision, Duration as_of, uint64_t cluster_id = UINT64_MAX) {
  model::ClusterView view;
  view.revision = revision;
  view.as_of = BootTime() + as_of;
  view.cluster_id = cluster_id;
  return view;
}

TEST(NewestView, a_lagging_agent_does_not_undo_a_change) {
  NewestView newest;
  EXPECT_TRUE(newest.offer(view_at(8, 8s), BootTime() + 10s));
  EXPECT_FALSE(newest.offer(view_at(7, 9s), BootTime() + 11s));
  EXPECT_EQ(newest.get()->revision, 8);
  EXPECT_EQ(newest.epoch(), 1U);
}

TEST(NewestView, a_restored_or_new_etcd_replaces_the_old_one_permanently) {
  for (const uint64_t cluster_id : {UINT64_MAX, uint64_t{2}}) {
    NewestView newest;
    EXPECT_TRUE(newest.offer(view_at(8, 9s), BootTime() + 10s));
    EXPECT_TRUE(newest.offer(view_at(2, 20s, cluster_id), BootTime() + 21s));
    EXPECT_FALSE(newest.offer(view_at(9, 12s), BootTime() + 22s));
    EXPECT_EQ(newest.epoch(), 2U);
  }
}

TEST(NewestView, relaying_never_makes_a_view_younger) {
  for (const Duration offset : {Duration(-5s), Duration(400ms)}) {
    const auto view = view_at(8, 1000s + offset);
    const auto text = wire::format_relay_state(view, wire::keys_for_poolers(view), "", "", BootTime() + 1000s);
    const auto state = wire::parse_relay_state(*wire::parse_json_value(text), BootTime() + 50s);
    ASSERT_TRUE(state);
    EXPECT_TRUE(state->view.as_of == BootTime() + 50s + offset - std::chrono::abs(offset) / 10);
    EXPECT_EQ(state->view.cluster_id, view.cluster_id);
  }
}

}  // namespace
}  // namespace pgdba::pooler
