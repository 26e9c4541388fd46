#include "ha/slots/slot_schedule.h"

#include <gtest/gtest.h>

#include <set>
#include <string>

namespace pgdba::ha {
namespace {

// Member a leads, and b, c and d stream. The logical slot "app" is declared and published.
struct SlotCluster {
  model::ClusterView cluster;
  model::DynamicConfig config;
  const std::set<std::string> missing{"app"};
  const BootTime start{1h};

  SlotCluster() {
    cluster.leader.emplace().value = "a";
    cluster.members["a"] = {};
    for (const char* name : {"b", "c", "d"}) member(name).replication_state = "streaming";
    config.slots["app"].logical = true;
    cluster.status.emplace().value = status(100);
  }
  model::Member& member(const std::string& name) { return cluster.members[name].value; }
  static model::Status status(uint64_t position) { return {Lsn{position}, {{"app", Lsn{position}}}, {}}; }
  [[nodiscard]] SlotsInput in(const std::string& self) const {
    SlotsInput input;
    input.self = self;
    input.cluster = &cluster;
    input.config = &config;
    return input;
  }
};

// Copies followed the primary's slot only after ttl/3, which is 10 s with Patroni's default.
TEST(SlotPublication, is_urgent_once_a_declared_slot_stops_moving) {
  const SlotCluster c;
  SlotPublication publication;
  EXPECT_FALSE(publication.is_urgent(c.in("a"), SlotCluster::status(100), c.start));
  EXPECT_FALSE(publication.is_urgent(c.in("a"), SlotCluster::status(100), c.start + 1s));
  EXPECT_FALSE(publication.is_urgent(c.in("a"), SlotCluster::status(200), c.start + 2s));
  EXPECT_FALSE(publication.is_urgent(c.in("a"), SlotCluster::status(300), c.start + 3s));
  EXPECT_TRUE(publication.is_urgent(c.in("a"), SlotCluster::status(300), c.start + 4s));
}

TEST(SlotPublication, is_urgent_for_a_new_slot_only_if_it_is_declared) {
  SlotCluster c;
  SlotPublication publication;
  model::Status current = SlotCluster::status(100);
  current.slots["backup"] = Lsn{50};
  EXPECT_FALSE(publication.is_urgent(c.in("a"), current, c.start));
  c.config.slots["backup"] = {};
  EXPECT_TRUE(publication.is_urgent(c.in("a"), current, c.start));
}

// The third standby waited 21 s, even if the others had finished or needed no copy.
TEST(SlotCopyTurn, begins_when_the_earlier_standbys_have_the_slot_and_stream) {
  SlotCluster c;
  SlotCopyTurn turn;
  c.member("b").tags.nofailover = true;
  EXPECT_EQ(turn.due(c.in("d"), c.missing, c.start), c.start + 21s) << "the limit";
  c.member("c").logical_slots = c.missing;
  c.member("c").replication_state.clear();
  EXPECT_EQ(turn.due(c.in("d"), c.missing, c.start + 2s), c.start + 21s);
  c.member("c").replication_state = "streaming";
  EXPECT_EQ(turn.due(c.in("d"), c.missing, c.start + 3s), c.start + 4s);
  EXPECT_EQ(turn.due(c.in("d"), c.missing, c.start + 4s), c.start + 4s);
}

TEST(SlotCopyTurn, waits_for_any_standby_that_is_about_to_restart_or_restarting) {
  SlotCluster c;
  SlotCopyTurn turn;
  c.member("b").logical_slots = c.missing;
  c.member("d").replication_state.clear();
  EXPECT_EQ(turn.due(c.in("c"), c.missing, c.start), c.start + 11s);
  c.member("d").replication_state = "streaming";
  c.config.slots["audit"].logical = true;
  c.cluster.status->value.slots["audit"] = Lsn{100};
  EXPECT_EQ(turn.due(c.in("c"), c.missing, c.start + 1s), c.start + 11s) << "b lacks another slot";
}

TEST(SlotCopyTurn, repeats_a_copy_only_after_a_pause) {
  const SlotCluster c;
  SlotCopyTurn turn;
  EXPECT_EQ(turn.due(c.in("b"), c.missing, c.start), c.start + 1s);
  turn.attempted(c.start + 1s);
  EXPECT_EQ(turn.due(c.in("b"), c.missing, c.start + 2s), c.start + 32s);
  EXPECT_FALSE(turn.due(c.in("b"), {}, c.start + 3s));
  EXPECT_EQ(turn.due(c.in("b"), c.missing, c.start + 4s), c.start + 32s) << "the copy was invalidated at once";
  EXPECT_EQ(turn.due(c.in("b"), {"audit"}, c.start + 5s), c.start + 6s);
}

}  // namespace
}  // namespace pgdba::ha
