#include "backup/pgbackrest_version.h"

#include <gtest/gtest.h>

namespace pgdba::backup {
namespace {

TEST(PgBackRestVersion, invalid_pages_stop_a_restore_since_2_60) {
  for (const char* output : {"", "pgBackRest 2.45\n", "pgBackRest 2.59.2\n"})
    EXPECT_FALSE(stops_at_invalid_pages(output)) << output;
  for (const char* output : {"pgBackRest 2.60.0\n", "pgBackRest 2.61dev\n", "pgBackRest 3.0.0\n"})
    EXPECT_TRUE(stops_at_invalid_pages(output)) << output;
}

bool is_usable(const char* output, const char* repo) {
  wire::BackupPlan plan;
  plan.repo = repo;
  return check_pgbackrest_version(output, plan).has_value();
}

TEST(PgBackRestVersion, the_oldest_usable_one_is_2_39) {
  for (const char* output : {"pgBackRest 2.37\n", "pgBackRest 2.38\n", "pgBackRest 2.4\n"})
    EXPECT_FALSE(is_usable(output, "/backup")) << output;
  for (const char* output : {"pgBackRest 2.39\n", "pgBackRest 2.100\n", "pgBackRest 3.0.0\n", ""})
    EXPECT_TRUE(is_usable(output, "/backup")) << output;
}

TEST(PgBackRestVersion, dots_in_a_bucket_name_need_2_58) {
  EXPECT_FALSE(is_usable("pgBackRest 2.57.0\n", "s3://a.b"));
  EXPECT_FALSE(is_usable("pgBackRest 2.57.0\n", "s3://a.b/prefix"));
  EXPECT_TRUE(is_usable("pgBackRest 2.58.0\n", "s3://a.b/prefix"));
  EXPECT_TRUE(is_usable("pgBackRest 2.45\n", "s3://bucket/a.b"));
  EXPECT_TRUE(is_usable("pgBackRest 2.45\n", "/mnt.a.b"));
}

}  // namespace
}  // namespace pgdba::backup
