#include "pooler/cluster/crash_reports.h"

#include <gtest/gtest.h>

namespace pgdba::pooler {
namespace {

TEST(CrashReports, LastReportOutlivesTheMemberKey) {
  using pool::CrashReport;
  CrashReports reports;
  const auto after_report = [&](std::optional<int> pid) {
    ClusterMember member;
    member.name = "a";
    member.crashed_pid = pid;
    reports.update({member});
    reports.update({});
    return reports.lookup("a", 42);
  };
  EXPECT_EQ(after_report(42), CrashReport::named);
  EXPECT_EQ(after_report(43), CrashReport::not_named);
  EXPECT_EQ(after_report(-1), CrashReport::named);
  EXPECT_EQ(after_report(0), CrashReport::not_named);
  EXPECT_EQ(reports.lookup("b", 42), CrashReport::unavailable);
  EXPECT_EQ(after_report(std::nullopt), CrashReport::unavailable);
}

}  // namespace
}  // namespace pgdba::pooler
