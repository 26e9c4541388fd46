#include "deploy/wait.h"

#include <gtest/gtest.h>

#include <vector>

namespace pgdba::deploy {
namespace {

class RecordedProgress : public Progress {
 public:
  void say(std::string_view line) const override { lines_.emplace_back(line); }
  void warn(std::string_view) const override {}
  void failure(const Failure&) const override {}
  void phase(std::string_view) override {}
  void restart_clock() override {}
  [[nodiscard]] double elapsed_seconds() const override { return 0; }
  [[nodiscard]] bool interactive() const override { return false; }
  Outcome<void> confirm(const std::string&) const override { return {}; }
  [[nodiscard]] std::optional<std::string> ask(const std::string&, bool) const override { return std::nullopt; }
  void assume_yes() override {}
  [[nodiscard]] bool dry_run() const override { return false; }
  void plan(std::string_view) const override {}

  [[nodiscard]] const std::vector<std::string>& lines() const { return lines_; }

 private:
  mutable std::vector<std::string> lines_;
};

TEST(Wait, NeitherSleepsNorReportsAfterTheDeadline) {
  const RecordedProgress progress;
  Wait wait(os::boot_now(), 1h);
  EXPECT_FALSE(wait.more());
  EXPECT_FALSE(wait.more(progress, "etcd"));
  EXPECT_TRUE(progress.lines().empty());
}

TEST(Wait, SleepsForTheInterval) {
  const BootTime began = os::boot_now();
  EXPECT_TRUE(Wait(began + 1h, 20ms).more());
  EXPECT_GE(os::boot_now(), began + 20ms);
}

TEST(Wait, ReportsEachNewReasonOnce) {
  const RecordedProgress progress;
  Wait wait(os::boot_now() + 1h, 1ms);
  for (const char* reason : {"etcd", "etcd", "db2"}) EXPECT_TRUE(wait.more(progress, reason));
  EXPECT_EQ(progress.lines(), (std::vector<std::string>{"waiting: etcd", "waiting: db2"}));
}

TEST(Wait, ReportsOnlyAfterThePeriod) {
  const RecordedProgress progress;
  Wait wait(os::boot_now() + 1h, 5ms);
  EXPECT_TRUE(wait.more(progress, "etcd", 1h));
  for (const char* reason : {"db2", "db2"}) EXPECT_TRUE(wait.more(progress, reason, 1ms));
  EXPECT_EQ(progress.lines(), (std::vector<std::string>{"waiting: db2", "waiting: db2"}));
}

}  // namespace
}  // namespace pgdba::deploy
