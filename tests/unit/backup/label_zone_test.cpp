// Full backups failed after the servers' time zone had moved west.
#include "backup/label_zone.h"

#include <gtest/gtest.h>

namespace pgdba::backup {
namespace {

TEST(LabelZone, IsUtcUnlessAnExistingLabelIsLater) {
  const WallTime now = parse_utc("2026-12-24T12:00:00Z").value();
  EXPECT_EQ(label_time_zone({"backup.info", "latest"}, now), "UTC0");
  EXPECT_EQ(label_time_zone({"20261224-040000F", "20261224-120000F"}, now), "UTC0");
  EXPECT_EQ(label_time_zone({"20261224-174000F", "20261224-040000F"}, now), "UTC-6");
  EXPECT_EQ(label_time_zone({"20261220-100000F_20261224-195959I"}, now), "UTC-8");
  EXPECT_EQ(label_time_zone({"20271224-120000F"}, now), "UTC-14");
}

}  // namespace
}  // namespace pgdba::backup
