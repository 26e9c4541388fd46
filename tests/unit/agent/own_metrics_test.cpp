#include "agent/own_metrics.h"

#include <gtest/gtest.h>

#include <algorithm>

namespace pgdba::agent {
namespace {

struct Metrics : ::testing::Test {
  model::LocalPg pg;
  model::ClusterView cluster;
  LeaderTally leaders;
  Surroundings surroundings;

  // "name label" -> value
  std::map<std::string, std::string> all() {
    OwnFigures figures{.pg = pg, .cluster = &cluster, .leaders = leaders, .surroundings = surroundings};
    std::map<std::string, std::string> out;
    for (const wire::OwnMetric& metric : own_metrics(figures)) {
      out[metric.name + (metric.labels.empty() ? "" : " " + metric.labels.front().second)] = metric.value;
    }
    return out;
  }
};

TEST_F(Metrics, slots_and_the_wal_that_they_hold) {
  model::PgAnswers answers;
  answers.in_recovery = false;
  answers.flush_lsn = Lsn{1000};
  model::Slot used, lost;
  used.name = "used";
  used.active = true;
  used.restart = Lsn{400};
  lost.name = "lost";
  lost.lost = true;
  answers.slots = {used, lost};
  pg.answers = answers;
  auto values = all();
  EXPECT_EQ(values["pgdba_slot_wal_bytes used"], "600");
  EXPECT_EQ(values["pgdba_slot_active used"], "1");
  EXPECT_EQ(values["pgdba_slot_wal_bytes lost"], "0");
  EXPECT_EQ(values["pgdba_slot_lost lost"], "1");
  EXPECT_EQ(values["pgdba_archive_failing"], "0");
  EXPECT_FALSE(values.contains("pgdba_replay_lag_bytes"));
}

TEST_F(Metrics, a_replica_behind_its_primary) {
  model::PgAnswers answers;
  answers.replay_lsn = Lsn{400};
  pg.answers = answers;
  model::Status status;
  status.optime = Lsn{1000};
  cluster.status = model::Keyed<model::Status>{status, 5, 5, 0};
  auto values = all();
  EXPECT_EQ(values["pgdba_replay_lag_bytes"], "600");
  EXPECT_FALSE(values.contains("pgdba_archive_failing"));
}

TEST_F(Metrics, what_is_not_known_is_absent) {
  auto values = all();
  for (const char* name :
       {"pgdba_sync_standbys", "pgdba_backup_end_time", "pgdba_certificate_end_time", "pgdba_replay_lag_bytes"}) {
    EXPECT_FALSE(values.contains(name)) << name;
  }
  EXPECT_EQ(values["pgdba_leader_changes_total failover"], "0");
}

TEST_F(Metrics, disks_and_backup) {
  surroundings.disks = {{"data", 5, 10}};
  surroundings.backup = WallTime{1'700'000'000s};
  auto values = all();
  EXPECT_EQ(values["pgdba_disk_free_bytes data"], "5");
  EXPECT_EQ(values["pgdba_disk_size_bytes data"], "10");
  EXPECT_EQ(values["pgdba_backup_end_time"], "1700000000");
}

TEST(Surroundings, are_read_from_the_disk) {
  const Surroundings found = look_around(pg::Layout::beside("/usr"));  // its file system is never empty
  ASSERT_FALSE(found.disks.empty());
  EXPECT_EQ(found.disks.front().place, "data");
  EXPECT_GT(found.disks.front().size, found.disks.front().free);
}

}  // namespace
}  // namespace pgdba::agent
