// What tells a server's own files, and data that no cluster has a record in.
#include "pg/datadir/newcomer.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>

#include "pg/config/own_files.h"
#include "unit/guardian/scratch.h"

namespace pgdba::pg {
namespace {

namespace fs = std::filesystem;

void write(const std::string& path, const std::string& text) {
  fs::create_directories(fs::path(path).parent_path());
  std::ofstream(path) << text;
}

class Newcomer : public testing::Test {
 protected:
  void SetUp() override {
    write(data_ + "/PG_VERSION", "15\n");
    fs::create_directories(layout_.state_dir);
  }
  test::Scratch scratch_;
  std::string data_ = scratch_.path + "/data";
  Layout layout_ = Layout::beside(data_);
};

TEST(OwnFiles, TheLastValueOfASettingCounts) {
  const std::string text =
      "port = 5432 # the first\n#port = 1\n  Port 5433\nlog_line_prefix = '%m it''s # [%p]\\'' # "
      "why\nshared_buffers=1GB\nempty = ''\n";
  EXPECT_EQ(setting_in(text, "port"), "5433");
  EXPECT_EQ(setting_in(text, "log_line_prefix"), "%m it's # [%p]'");
  EXPECT_EQ(setting_in(text, "shared_buffers"), "1GB");
  EXPECT_EQ(setting_in(text, "empty"), "");
  EXPECT_EQ(setting_in(text, "work_mem"), std::nullopt);
}

TEST_F(Newcomer, TakesDebiansFilesWithWhatTheyInclude) {
  const std::string etc = scratch_.path + "/etc";
  write(etc + "/postgresql.conf",
        "data_directory = '" + data_ +
            "'\nport = 5433\ninclude_dir = 'conf.d'\ninclude_if_exists 'none.conf'\nwork_mem = '7MB'");
  write(etc + "/conf.d/b.conf", "max_connections = 57\n");
  write(etc + "/conf.d/a.conf", "max_connections = 10\n");
  write(etc + "/conf.d/.hidden.conf", "max_connections = 1\n");
  write(etc + "/pg_hba.conf", "local all all peer\n");
  write(etc + "/pg_ident.conf", "map a b\n");
  OwnFiles files = find_own_files(layout_, etc);
  EXPECT_EQ(files.config_file, etc + "/postgresql.conf");
  files.more = {{"log_line_prefix", "it's"}, {"synchronous_standby_names", "x"}};
  ASSERT_TRUE(take_own_files(layout_, files));
  const std::string base = test::slurp(layout_.base_conf());
  EXPECT_EQ(setting_in(base, "data_directory"), std::nullopt) << "another node has it elsewhere";
  EXPECT_EQ(setting_in(base, "max_connections"), "57");
  EXPECT_EQ(setting_in(base, "work_mem"), "7MB");
  EXPECT_EQ(setting_in(base, "log_line_prefix"), "it's");
  EXPECT_EQ(setting_in(base, "synchronous_standby_names"), std::nullopt) << "pgdba sets it";
  EXPECT_NE(test::slurp(data_ + "/pg_hba.base.conf").find("local all all peer"), std::string::npos);
  EXPECT_NE(test::slurp(layout_.ident_conf()).find("map a b"), std::string::npos);

  write(etc + "/conf.d/b.conf", "max_connections = 58\n");
  ASSERT_TRUE(take_own_files(layout_, files));
  EXPECT_EQ(setting_in(test::slurp(layout_.base_conf()), "max_connections"), "58");
}

TEST_F(Newcomer, IsToldByWhatLiesInItsData) {
  model::Newcomer alone;
  alone.unclaimed = true;
  EXPECT_EQ(look_for_newcomer(layout_), alone);
  write(layout_.standby_signal(), "");
  EXPECT_TRUE(look_for_newcomer(layout_).standby);
  write(bring_in_mark(layout_), "/etc/postgresql.conf\n");
  EXPECT_FALSE(look_for_newcomer(layout_).standby) << "a guardian of ours has put it there";
  write(layout_.timelines_file(), "1 x\n");
  EXPECT_FALSE(look_for_newcomer(layout_).unclaimed) << "a member's";
  write(data_ + "/backup_label", "");
  const model::Newcomer backup = look_for_newcomer(layout_);
  EXPECT_TRUE(backup.unclaimed && backup.restored && backup.to_recover)
      << "a backup of a member, copied here by a person";
  write(layout_.novote_mark(), "");
  EXPECT_FALSE(look_for_newcomer(layout_).unclaimed) << "a clone of ours that was never started";
}

TEST_F(Newcomer, ItsRecoveryMayBeInterruptedAndIsStillItsOwn) {
  write(layout_.timelines_file(), "1 x\n");
  write(bring_in_mark(layout_), std::string(kRecovery));
  EXPECT_TRUE(look_for_newcomer(layout_).unclaimed);
  ASSERT_TRUE(brought_in(layout_));
  EXPECT_FALSE(look_for_newcomer(layout_).unclaimed);
}

}  // namespace
}  // namespace pgdba::pg
