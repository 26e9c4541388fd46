#include <gtest/gtest.h>

#include "backup/recovery_target.h"
#include "backup/repository.h"
#include "backup/span.h"

namespace pgdba::backup {
namespace {

WallTime december(const std::string& day_and_time) {
  return parse_utc("2026-12-" + day_and_time + ":00Z").value();
}

TEST(Schedule, ABackupIsDueOnceAfterEachScheduledOrMissedTime) {
  wire::BackupPlan plan;
  plan.since = december("01 15:00");
  EXPECT_FALSE(backup_is_due(plan, std::nullopt, december("01 15:05")));
  EXPECT_TRUE(backup_is_due(plan, std::nullopt, december("01 15:10")));
  EXPECT_FALSE(backup_is_due(plan, december("01 15:01"), december("02 01:59")));
  EXPECT_TRUE(backup_is_due(plan, december("01 15:01"), december("02 02:00")));
  EXPECT_FALSE(backup_is_due(plan, december("02 02:00"), december("02 02:01")));
  EXPECT_TRUE(backup_is_due(plan, december("02 02:00"), december("09 13:00")));
  EXPECT_FALSE(backup_is_due(plan, december("09 13:01"), december("09 13:02")));
  plan.every = 0s;
  EXPECT_FALSE(backup_is_due(plan, std::nullopt, december("09 13:00")));
}

TEST(Settings, ASmallDiskLowersTheLimitAndNoValueAddsALine) {
  Repository repository;
  repository.plan.repo = "/backup";
  EXPECT_EQ(archive_queue_limit(repository.plan, 5'000'000'000), 500'000'000U);
  repository.keys.cipher = Secret("hidden\nrepo1-path=/elsewhere");
  const auto text = settings_text(repository);
  ASSERT_FALSE(text);
  EXPECT_EQ(text.error().text.find("hidden"), std::string::npos);
}

TEST(Settings, TheDefaultLimitAppliesOnlyWithLittleFreeSpace) {
  wire::BackupPlan plan;
  EXPECT_FALSE(enforces_queue_limit(plan, 1000, 100, 10));
  EXPECT_TRUE(enforces_queue_limit(plan, 1000, 99, 10));
  EXPECT_FALSE(enforces_queue_limit(plan, 1000, 300, 150));
  EXPECT_TRUE(enforces_queue_limit(plan, 1000, 299, 150));
  plan.most_waiting = 1;
  EXPECT_TRUE(enforces_queue_limit(plan, 1000, 1000, 10));
}

TEST(Stanzas, OursNameTheirClusterAndOthersThemselves) {
  EXPECT_EQ(cluster_of(new_stanza("shop-eu")), "shop-eu");
  EXPECT_NE(new_stanza("shop"), new_stanza("shop"));
  EXPECT_EQ(cluster_of("production-db"), "production-db");
}

// The list of 60,000 WAL files was too long to be read.
TEST(Archives, ALargeOneIsReadAndHalfAFileDoesNotCount) {
  std::string json =
      R"({".":{"type":"path"},"000000020000000000000001-ab.zst.pgbackrest.tmp":{"type":"file","size":1,"time":1})";
  for (int number = 0; number < 70'000; ++number)
    json += fmt::format(
        R"(,"0000000100000000/00000001{:016X}-{:040}.zst":{{"type":"file","size":2,"time":1798000000}})", number, 0);
  const auto archive = parse_archive(json + "}");
  ASSERT_TRUE(archive);
  EXPECT_EQ(archive->segments.size(), 70'000U);
  EXPECT_EQ(archive->bytes, 140'000U);
  EXPECT_EQ(archive->timeline, 1U);
}

}  // namespace
}  // namespace pgdba::backup
