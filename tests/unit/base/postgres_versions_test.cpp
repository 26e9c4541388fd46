#include "base/postgres_versions.h"

#include <gtest/gtest.h>

namespace pgdba {
namespace {

TEST(PostgresVersions, every_supported_version_has_a_release) {
  for (int major = kOldestMajor; major <= kNewestMajor; ++major) EXPECT_NE(find_pg_release(major), nullptr) << major;
  EXPECT_EQ(find_pg_release(kNewestMajor + 1), nullptr);
}

TEST(PostgresVersions, only_a_newer_version_is_unknown) {
  EXPECT_TRUE(check_known_pg_version(kNewestMajor));
  EXPECT_EQ(unknown_pg_version_warning(kNewestMajor), "");
  EXPECT_FALSE(check_known_pg_version(kNewestMajor + 1));
  EXPECT_NE(unknown_pg_version_warning(kNewestMajor + 1), "");
}

TEST(PostgresVersions, an_upgrade_gains_a_feature_once) {
  EXPECT_TRUE(pg_gains(15, 19, PgFeature::halved_lock_table));
  EXPECT_FALSE(pg_gains(15, 18, PgFeature::halved_lock_table));
  EXPECT_FALSE(pg_gains(19, 20, PgFeature::halved_lock_table));
}

// Up to version 18, the flag 0x0004 is set on most pages and has another meaning.
TEST(PostgresVersions, the_page_magic_selects_the_wal_format) {
  EXPECT_EQ(pg_wal_format(0xD118).overwrite_contrecord_flag, 0x0008);
  EXPECT_EQ(pg_wal_format(0xD122).overwrite_contrecord_flag, 0x0004);
}

}  // namespace
}  // namespace pgdba
