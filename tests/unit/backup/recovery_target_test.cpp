#include "backup/recovery_target.h"

#include <gtest/gtest.h>

#include <cstdlib>
#include <ctime>

namespace pgdba::backup {
namespace {

class RecoveryTargetTest : public testing::Test {
 protected:
  void TearDown() override { in_zone("UTC"); }
  static void in_zone(const char* zone) {
    ::setenv("TZ", zone, 1);
    ::tzset();
  }
  static WallTime at(std::string_view utc) { return parse_utc(utc).value(); }
  static std::string utc(std::string_view typed) {
    auto target = parse_recovery_target(typed, at("2026-12-18T20:00:00Z"));
    if (!target) return target.error().text;
    return target->kind == RecoveryTarget::Kind::time ? format_utc(target->time) : "no time";
  }
};

TEST_F(RecoveryTargetTest, TimeWithoutAZoneIsTheCallers) {
  in_zone("Europe/Berlin");
  EXPECT_EQ(utc("2026-12-18 15:04"), "2026-12-18T14:04:00.000000Z");
  EXPECT_EQ(utc("2026-07-18 15:04:05"), "2026-07-18T13:04:05.000000Z");
  EXPECT_EQ(utc("15:04"), "2026-12-18T14:04:00.000000Z");
  in_zone("Asia/Shanghai");
  EXPECT_EQ(utc("2026-12-18T15:04"), "2026-12-18T07:04:00.000000Z");
  EXPECT_EQ(utc("03:04"), "2026-12-18T19:04:00.000000Z") << "there it is the 19th already";
}

TEST_F(RecoveryTargetTest, ZoneThatIsGivenCounts) {
  in_zone("Asia/Shanghai");
  EXPECT_EQ(utc("2026-12-18 15:04:05.25 UTC"), "2026-12-18T15:04:05.250000Z");
  EXPECT_EQ(utc("2026-12-18T15:04:05,25+00:00"), "2026-12-18T15:04:05.250000Z");
  EXPECT_EQ(utc("2026-12-18 15:04Z"), "2026-12-18T15:04:00.000000Z");
  EXPECT_EQ(utc("2026-12-18 15:04 +01"), "2026-12-18T14:04:00.000000Z");
  EXPECT_EQ(utc("2026-12-18 15:04:05-0330"), "2026-12-18T18:34:05.000000Z");
  EXPECT_EQ(utc("2026-12-18 15:04 Europe/Berlin"), "2026-12-18T14:04:00.000000Z");
  EXPECT_EQ(utc("2026-12-18 15:04"), "2026-12-18T07:04:00.000000Z") << "the other zone was for one time only";
  EXPECT_NE(utc("2026-12-18 15:04 Berlin").find("time zone Berlin is unknown"), std::string::npos);
}

TEST_F(RecoveryTargetTest, TimeThatClocksRepeatOrLeaveOutIsRefused) {
  in_zone("Europe/Berlin");
  EXPECT_NE(utc("2026-10-25 02:30").find("a clock change repeated it"), std::string::npos);
  EXPECT_NE(utc("2026-03-29 02:30").find("a clock change skipped it"), std::string::npos);
  EXPECT_EQ(utc("2026-10-25 02:30 +02:00"), "2026-10-25T00:30:00.000000Z");
}

TEST_F(RecoveryTargetTest, NamedZoneHasItsOwnClockChanges) {
  in_zone("Asia/Shanghai");
  EXPECT_NE(utc("2026-10-25 02:30 Europe/Berlin").find("a clock change repeated it"), std::string::npos);
  EXPECT_NE(utc("2026-03-29 02:30 Europe/Berlin").find("a clock change skipped it"), std::string::npos);
  EXPECT_NE(utc("2011-12-30 12:00 Pacific/Apia").find("a clock change skipped it"), std::string::npos);
  EXPECT_EQ(utc("2026-03-29 01:59:59.5 Europe/Berlin"), "2026-03-29T00:59:59.500000Z");
  EXPECT_EQ(utc("2026-03-29 03:00 Europe/Berlin"), "2026-03-29T01:00:00.000000Z");
  EXPECT_EQ(utc("2026-10-25 02:30 CET"), "2026-10-25T01:30:00.000000Z") << "the abbreviation decides";
  EXPECT_EQ(utc("2040-07-18 15:04 Europe/Berlin"), "2040-07-18T13:04:00.000000Z") << "after the last listed change";
  EXPECT_EQ(utc("15:04 America/New_York"), "2026-12-18T20:04:00.000000Z") << "the date is that of the named zone";
}

TEST_F(RecoveryTargetTest, UnknownZoneIsNeverTakenForUtc) {
  for (const std::string zone : {"Europe/Nowhere", "Europe", "leapseconds", "/etc/localtime", "../zoneinfo/Asia/Tokyo"})
    EXPECT_NE(utc("2026-12-18 15:04 " + zone).find("time zone " + zone + " is unknown"), std::string::npos) << zone;
}

TEST_F(RecoveryTargetTest, CallersZoneCanBeARule) {
  in_zone("XST-8");
  EXPECT_EQ(utc("2026-12-18 15:04"), "2026-12-18T07:04:00.000000Z");
  EXPECT_EQ(utc("2026-12-18 15:04 XST"), "2026-12-18T07:04:00.000000Z");
}

TEST_F(RecoveryTargetTest, Ago) {
  EXPECT_EQ(utc("10 min ago"), "2026-12-18T19:50:00.000000Z");
  EXPECT_EQ(utc("2h ago"), "2026-12-18T18:00:00.000000Z");
}

TEST_F(RecoveryTargetTest, WhatIsNoTimeIsSaid) {
  for (const char* typed : {"2026-13-18 15:04", "2026-12-18", "2026-12-18 25:04", "2026-12-18 15:04 tomorrow"})
    EXPECT_NE(utc(typed).find("could not read"), std::string::npos) << typed;
}

TEST_F(RecoveryTargetTest, CommonFormatsAreTimes) {
  in_zone("Asia/Shanghai");  // 2026-12-19 04:00
  for (const char* typed : {"2026/12/18 15:04:00",
                            "2026.12.18 15:04",
                            "2026-12-18  3:04 PM",
                            "2026-12-18 3:04pm",
                            "18.12.2026 15:04",
                            "12/18/2026 15:04",
                            "yesterday 15:04",
                            "Yesterday at 15:04",
                            "15:04 yesterday",
                            "7:04 UTC",
                            "today 07:04Z",
                            "Fri Dec 18 15:04:00 CST 2026",
                            "Fri Dec 18 07:04:00 AM UTC 2026",
                            "Fri 18 Dec 2026 03:04:00 PM CST",
                            "Fri, 18 Dec 2026 08:04:00 +0100",
                            "December 18, 2026 15:04",
                            "Dec 18 15:04:00",
                            "2026-12-18 08:04 CET",
                            "2026年 12月 18日 星期五 15:04:00 CST",
                            "2026年12月18日 15:04",
                            "2026-12-18 15:04 +8",
                            "@1797577440",
                            "12 hours 56 mins ago",
                            "12h56m ago"})
    EXPECT_EQ(utc(typed), "2026-12-18T07:04:00.000000Z") << typed;
  EXPECT_EQ(utc("now"), "2026-12-18T20:00:00.000000Z");
  EXPECT_EQ(utc("an hour ago"), "2026-12-18T19:00:00.000000Z");
  EXPECT_EQ(utc("yesterday 9pm"), "2026-12-18T13:00:00.000000Z");
  EXPECT_EQ(utc("12:30 AM"), "2026-12-18T16:30:00.000000Z");
  EXPECT_EQ(utc("Sun Dec  6 09:05:00 CST 2026"), "2026-12-06T01:05:00.000000Z");
}

TEST_F(RecoveryTargetTest, AmbiguousTimesAreRefused) {
  in_zone("Europe/Berlin");
  for (const char* typed : {"03/04/2026 15:04",
                            "12/18/26 15:04",
                            "12/18/26",
                            "2026/12/18",
                            "20261218",
                            "1797577440",
                            "20261218T150400Z",
                            "yesterday",
                            "today",
                            "last week",
                            "monday 15:04",
                            "Mon Dec 18 15:04:00 CET 2026",
                            "10 minutes",
                            "1 month ago",
                            "Fri Dec 18 15:04:00 CST 2026",
                            "2026-07-18 15:04 CET",
                            "2026-12-18 15:04 UTC+8",
                            "13:04 PM",
                            "9:5",
                            "Fr 18. Dez 15:04:00 CET 2026",
                            "tomorrow 15:04",
                            "15:04 16:04"})
    EXPECT_NE(utc(typed).find("could not read"), std::string::npos) << typed << ": " << utc(typed);
  EXPECT_NE(utc("12/18").find("could be a date or an LSN"), std::string::npos);
  EXPECT_EQ(utc("2026-10-25 02:30 CEST"), "2026-10-25T00:30:00.000000Z") << "the abbreviation decides";
}

TEST_F(RecoveryTargetTest, NamesOfRestorePointsAreNotTimes) {
  for (const char* typed : {"before-import", "v1.2.3", "1.2.3", "42", "release 2026-12-18", "monday_deploy", "s", "t1"})
    EXPECT_EQ(parse_recovery_target(typed, WallTime()).value_or(RecoveryTarget()).name, typed);
  EXPECT_EQ(parse_recovery_target("name:20261218", WallTime()).value().name, "20261218");
}

TEST_F(RecoveryTargetTest, OtherTargets) {
  const auto parse = [](std::string_view text) { return parse_recovery_target(text, WallTime()).value(); };
  EXPECT_EQ(parse("latest").kind, RecoveryTarget::Kind::latest);
  EXPECT_EQ(parse("0/7000028").kind, RecoveryTarget::Kind::lsn);
  EXPECT_EQ(parse("0/7000028").lsn.bytes, 0x7000028U);
  EXPECT_EQ(parse("before the import").kind, RecoveryTarget::Kind::name);
  EXPECT_EQ(parse("before the import").name, "before the import");
}

TEST_F(RecoveryTargetTest, IsSaidBackInBothZones) {
  in_zone("Europe/Berlin");
  auto target = parse_recovery_target("2026-12-18 15:04", WallTime());
  ASSERT_TRUE(target);
  EXPECT_EQ(describe(*target), "2026-12-18 15:04:00 +0100 (2026-12-18T14:04:00.000000Z)");
}

}  // namespace
}  // namespace pgdba::backup
