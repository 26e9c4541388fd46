// What a new primary does about the WAL of the one before.
#include "pg/archive/archive_gap.h"

#include <gtest/gtest.h>

#include <filesystem>

#include "os/durable.h"
#include "unit/guardian/scratch.h"

namespace pgdba::pg {
namespace {

namespace fs = std::filesystem;

constexpr uint64_t kSegment = 16 << 20;

class Gap : public testing::Test {
 protected:
  void SetUp() override { fs::create_directories(layout_.in_data("pg_wal/archive_status")); }
  void put(const std::string& name, const std::string& text = "wal") {
    ASSERT_TRUE(os::write_durably(layout_.in_data("pg_wal/" + name), text));
  }
  [[nodiscard]] bool marked(const std::string& name, const std::string& how) const {
    return os::target_exists(layout_.in_data("pg_wal/archive_status/" + name + "." + how));
  }

  test::Scratch scratch_;
  Layout layout_ = Layout::beside(scratch_.path + "/data");
};

// A command that refuses to overwrite failed for ever on the last segment of the old primary, and nothing newer was
// archived.
TEST_F(Gap, WhatWasReceivedIsNotArchivedAgain) {
  for (const char* name :
       {"000000010000000000000003", "000000010000000000000004", "000000010000000000000005", "000000010000000000000006"})
    put(name);
  ASSERT_TRUE(os::write_durably(layout_.in_data("pg_wal/archive_status/000000010000000000000003.ready"), ""));
  mark_received(layout_, kSegment, Lsn{5 * kSegment + 100});
  EXPECT_TRUE(marked("000000010000000000000003", "ready")) << "somebody's order";
  EXPECT_FALSE(marked("000000010000000000000003", "done"));
  EXPECT_TRUE(marked("000000010000000000000004", "done"));
  EXPECT_FALSE(marked("000000010000000000000005", "done")) << "it goes on on the next timeline";
  EXPECT_FALSE(marked("000000010000000000000006", "done"))
      << "a file for WAL to come: a mark would let it be deleted unarchived";
}

TEST_F(Gap, OnlyWholeSegmentsBeforeTheForkAreAskedFor) {
  uint32_t timeline = 0;
  put("000000010000000000000002");
  EXPECT_TRUE(segments_before_fork(layout_, kSegment, timeline).empty()) << "no timeline before this one";
  EXPECT_EQ(timeline, 1u);

  put("00000002.history", "1\t0/4000100\tno recovery target specified\n");
  for (const char* name :
       {"000000010000000000000003", "000000010000000000000004", "000000020000000000000004", "000000020000000000000005"})
    put(name);
  const std::vector<std::string> newest_first = {"000000010000000000000003", "000000010000000000000002"};
  EXPECT_EQ(segments_before_fork(layout_, kSegment, timeline), newest_first);
  EXPECT_EQ(timeline, 2u);
}

TEST_F(Gap, WhatTheArchiveLacksIsSetAside) {
  fs::create_directories(layout_.state_dir);
  put("000000010000000000000002", "of the old primary");
  ASSERT_TRUE(set_copies_aside(layout_, {"000000010000000000000002"}));
  EXPECT_EQ(os::read_data_file(layout_.in_state("unarchived/000000010000000000000002")).value_or(""),
            "of the old primary");
}

}  // namespace
}  // namespace pgdba::pg
