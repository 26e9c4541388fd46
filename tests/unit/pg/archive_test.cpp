// WAL that a former primary has not archived: set aside before a standby, a rewind or a clone gets at it.
#include "pg/archive/archive.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>

#include "os/durable.h"
#include "unit/guardian/scratch.h"

namespace pgdba::pg {
namespace {

namespace fs = std::filesystem;

constexpr const char* kFirst = "000000010000000000000003";
constexpr const char* kSecond = "000000010000000000000004";
constexpr const char* kHistory = "00000002.history";

class Aside : public testing::Test {
 protected:
  void SetUp() override {
    fs::create_directories(layout_.in_data("pg_wal/archive_status"));
    fs::create_directories(layout_.state_dir);
    for (const char* name : {kFirst, kSecond, kHistory}) {
      ASSERT_TRUE(os::write_durably(layout_.in_data(wal(name)), std::string("of ") + name));
      ASSERT_TRUE(os::write_durably(status(name, "ready"), ""));
    }
    ASSERT_TRUE(os::write_durably(layout_.in_data(wal("000000010000000000000002")), "archived"));
    ASSERT_TRUE(os::write_durably(status("000000010000000000000002", "done"), ""));
  }
  static std::string wal(const std::string& name) { return "pg_wal/" + name; }
  std::string status(const std::string& name, const char* what) const {
    return layout_.in_data("pg_wal/archive_status/" + name + "." + what);
  }
  std::string kept(const std::string& name) const { return layout_.in_state("unarchived/" + name); }

  test::Scratch scratch_;
  Layout layout_ = Layout::beside(scratch_.path + "/data");
};

// The old primary came back as a standby, whose next checkpoint deleted what its archiver had not come to.
TEST_F(Aside, OutlivesWhatAStandbyDoesToItsWal) {
  EXPECT_TRUE(has_ready_wal(layout_));
  auto names = set_wal_aside(layout_, NextUse::read);
  ASSERT_TRUE(names) << names.error().text;
  const std::vector<std::string> all = {kHistory, kFirst, kSecond};
  EXPECT_EQ(*names, all) << "a history first: recovery asks for it first";
  EXPECT_EQ(unarchived(layout_), all);
  EXPECT_FALSE(has_ready_wal(layout_)) << "PostgreSQL would archive them again when it is promoted";
  EXPECT_TRUE(os::target_exists(status(kFirst, "done")));
  EXPECT_EQ(os::read_data_file(layout_.in_data(wal(kFirst))).value_or(""), std::string("of ") + kFirst)
      << "recovery may need it";
  EXPECT_TRUE(fs::is_symlink(layout_.in_data(wal(kFirst))))
      << "PostgreSQL recycles ordinary files: it would write into ours";

  fs::remove(layout_.in_data(wal(kFirst)));  // a checkpoint of the standby
  EXPECT_EQ(os::read_data_file(kept(kFirst)).value_or(""), std::string("of ") + kFirst);
  ASSERT_TRUE(forget_unarchived(layout_, kFirst));
  EXPECT_FALSE(os::target_exists(kept(kFirst)));

  ASSERT_TRUE(forget_unarchived(layout_, kSecond));
  EXPECT_FALSE(fs::is_symlink(layout_.in_data(wal(kSecond)))) << "still wanted there, and ours no more";
  EXPECT_EQ(os::read_data_file(layout_.in_data(wal(kSecond))).value_or(""), std::string("of ") + kSecond);
  EXPECT_EQ(unarchived(layout_), std::vector<std::string>{kHistory});
}

// pg_rewind writes into the files that are there, and stops at a link where its source has a file.
TEST_F(Aside, ARewindGetsFilesOfItsOwn) {
  ASSERT_TRUE(set_wal_aside(layout_, NextUse::read));
  ASSERT_TRUE(set_wal_aside(layout_, NextUse::written));
  for (const char* name : {kFirst, kSecond}) {
    EXPECT_FALSE(fs::is_symlink(layout_.in_data(wal(name))));
    std::ofstream(layout_.in_data(wal(name))) << "of the new primary";
    EXPECT_EQ(os::read_data_file(kept(name)).value_or(""), std::string("of ") + name);
  }
}

// The agent ended between the two marks.
TEST_F(Aside, GoesOnAfterItWasCutShort) {
  fs::create_directories(layout_.in_state("unarchived/archive_status"));
  fs::create_hard_link(layout_.in_data(wal(kFirst)), kept(kFirst));
  fs::rename(layout_.in_data(wal(kSecond)), kept(kSecond));
  fs::create_symlink(kept(kSecond), layout_.in_data(wal(kSecond)));
  EXPECT_TRUE(unarchived(layout_).empty()) << "PostgreSQL's mark still counts";
  ASSERT_TRUE(set_wal_aside(layout_, NextUse::read));
  EXPECT_EQ(unarchived(layout_).size(), 3U);
  for (const char* name : {kFirst, kSecond})
    EXPECT_EQ(os::read_data_file(kept(name)).value_or(""), std::string("of ") + name);
}

TEST(ArchiveCommand, IsFilledAsByPostgreSQL) {
  EXPECT_EQ(fill_command("cp %p /a/%f && echo 100%% %x %", "/w/1", "1"), "cp /w/1 /a/1 && echo 100% %x %");
}

}  // namespace
}  // namespace pgdba::pg
