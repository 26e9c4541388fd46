#include "pg/wal/known_histories.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <thread>

#include "base/time.h"
#include "os/durable.h"
#include "unit/guardian/scratch.h"

namespace pgdba::pg {
namespace {

struct Remembered : testing::Test {
  Remembered() { std::filesystem::create_directory(layout.in_data("pg_wal")); }
  void write(uint32_t timeline, const std::string& begins) const {
    std::ofstream(history_path(layout, timeline)) << "1\t" << begins << "\tx\n";
  }
  std::shared_ptr<const Histories> read() { return known.read(layout).value(); }
  void segment_comes() const { ASSERT_TRUE(os::write_durably(layout.in_data("pg_wal/000000020000000000000003"), "")); }

  test::Scratch scratch;
  Layout layout{.data_dir = scratch.path, .state_dir = {}, .run_dir = {}};
  KnownHistories known;
};

TEST_F(Remembered, NoChangeIsMissedHoweverSoonItComes) {
  for (uint32_t timeline = 2; timeline < 60; ++timeline) {
    write(timeline, "0/10");
    EXPECT_EQ(read()->starts.at(timeline), Lsn{0x10});
    write(timeline, "0/20");
    EXPECT_EQ(read()->starts.at(timeline), Lsn{0x20});
  }
  ASSERT_TRUE(os::remove_durably(history_path(layout, 59)));
  ASSERT_TRUE(write_history_stubs(layout, {59}));
  EXPECT_EQ(read()->all.back().timeline, 58U);
  ASSERT_TRUE(write_history_stubs(layout, {60}));
  EXPECT_TRUE(read()->files.contains(60));
}

// A rewound member saw its new timeline begin at position 0, and refused to stream.
TEST_F(Remembered, AFileThatIsFilledLaterIsReadAgain) {
  ASSERT_TRUE(os::write_durably(history_path(layout, 2), ""));
  std::this_thread::sleep_for(100ms);
  EXPECT_EQ(read()->starts.at(2), Lsn{});
  write(2, "0/10");
  EXPECT_EQ(read()->starts.at(2), Lsn{0x10});
}

TEST_F(Remembered, FilesThatSayTheSameAreNotGatheredAgain) {
  write(2, "0/10");
  const auto first = read();
  segment_comes();
  EXPECT_EQ(read(), first);
  std::this_thread::sleep_for(100ms);  // from now on their stamps are believed
  EXPECT_EQ(read(), first);
  segment_comes();
  EXPECT_EQ(read(), first);
  write(2, "0/20");  // in place, as pg_rewind does
  EXPECT_EQ(read()->starts.at(2), Lsn{0x20});
}

}  // namespace
}  // namespace pgdba::pg
