// D6: which positions can be ranked after etcd has lost its data.
#include "ha/etcd/histories.h"

#include <gtest/gtest.h>

namespace pgdba::ha {
namespace {

using model::DataWord;

// Records a promotion of `leader` in the next term, without following it.
DataWord seen(DataWord report, const std::string& leader, bool forced = false) {
  report.term += forced ? 1001 : 1;
  report.leader = leader;
  const auto number = static_cast<uint32_t>(report.timelines.size() + 1);
  report.timelines[number] = {report.term, leader, leader + std::to_string(report.term), 0, {}, forced};
  return report;
}

DataWord followed(const DataWord& before, const std::string& leader, bool forced = false) {
  DataWord report = seen(before, leader, forced);
  const auto& [number, record] = *report.timelines.rbegin();
  report.position = model::Position{record.term, number, Lsn{100}};
  report.nonce = record.nonce;
  return report;
}

DataWord first() {
  return followed({}, "a");
}

DataWord resumed_by_a(DataWord report) {
  ++report.term;
  report.leader = "a";
  return report;
}

bool conflict(const DataWord& x, const DataWord& y, DataReports all = {}) {
  all["x"].value = x;
  all["y"].value = y;
  const bool found = conflicting_members(x, all).contains("y");
  EXPECT_EQ(conflicting_members(y, all).contains("x"), found);
  return found;
}

TEST(Histories, elections_supersede_earlier_timelines) {
  EXPECT_FALSE(conflict(first(), resumed_by_a(first())));
  EXPECT_FALSE(conflict(first(), followed(followed(first(), "b"), "c")));
  EXPECT_FALSE(conflict(seen(first(), "b"), followed(first(), "b")));
  EXPECT_FALSE(conflict(followed(first(), "b"), followed(seen(first(), "b"), "c")));
}

TEST(Histories, promotions_that_do_not_know_of_each_other_conflict) {
  EXPECT_TRUE(conflict(followed(first(), "b"), followed(first(), "c")));
  EXPECT_TRUE(conflict(followed(first(), "b"), followed(followed(first(), "c"), "a")));
}

TEST(Histories, a_leader_that_resumed_under_a_restored_etcd_conflicts) {
  EXPECT_TRUE(conflict(resumed_by_a(first()), followed(first(), "b")));
  EXPECT_TRUE(conflict(resumed_by_a(seen(first(), "b")), followed(first(), "b")));
}

TEST(Histories, a_forced_recovery_supersedes_only_members_that_have_seen_it) {
  EXPECT_TRUE(conflict(first(), followed(first(), "b", true)));
  EXPECT_FALSE(conflict(seen(first(), "b", true), followed(first(), "b", true)));
}

TEST(Histories, an_interrupted_forced_recovery_conflicts_with_the_timeline_that_it_rejected) {
  EXPECT_TRUE(conflict(seen(seen(first(), "b"), "a", true), followed(first(), "b")));
}

TEST(Histories, wal_that_ends_before_the_fork_does_not_conflict) {
  DataWord forced = followed(first(), "b", true);
  forced.timelines[2].parent = 1;
  forced.timelines[2].begins = Lsn{100};
  EXPECT_FALSE(conflict(first(), forced));
  forced.timelines[2].begins = Lsn{99};
  EXPECT_TRUE(conflict(first(), forced));
}

TEST(Histories, a_replica_that_is_ahead_of_its_record_uses_that_of_its_leader) {
  DataReports all;
  DataWord replica = all["b"].value = followed(first(), "b");
  replica.position = model::Position{0, 2, Lsn{100}};
  replica.term = 1;
  replica.timelines = first().timelines;
  EXPECT_FALSE(conflict(first(), replica, all));
  EXPECT_EQ(dated_position(replica, all).term, 2);
}

TEST(Histories, reports_of_earlier_releases_are_ranked_by_position) {
  DataWord older = first();
  DataWord newer = followed(first(), "b");
  older.timelines.clear();
  EXPECT_FALSE(conflict(older, newer));
  newer.timelines.clear();
  EXPECT_FALSE(conflict(older, newer));
  EXPECT_FALSE(conflict(first(), newer));
}

}  // namespace
}  // namespace pgdba::ha
