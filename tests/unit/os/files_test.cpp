#include "os/files.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>

#include "os/durable.h"

namespace pgdba::os {
namespace {

struct OsFiles : testing::Test {
  void SetUp() override { ASSERT_NE(::mkdtemp(root.data()), nullptr); }
  void TearDown() override { EXPECT_TRUE(remove_tree(root)); }
  std::string root = testing::TempDir() + "pgdba-os-XXXXXX";
};

TEST_F(OsFiles, ReadLimitIsInclusive) {
  const std::string path = root + "/file";
  const std::string text(40000, 'x');
  ASSERT_TRUE(write_durably(path, text));
  for (const auto reader : {read_file, read_data_file}) {
    EXPECT_EQ(reader(path, text.size()).value(), text);
    EXPECT_EQ(reader(path, text.size() - 1).error().code, Errc::invalid);
    EXPECT_EQ(reader(root + "/missing", 1).error().code, Errc::not_found);
  }
  EXPECT_EQ(read_prefix(path, 3), "xxx");
}

TEST_F(OsFiles, ReadErrorIsRetryableOnlyForDataFiles) {
  EXPECT_EQ(read_file(root).error().code, Errc::invalid);
  EXPECT_EQ(read_data_file(root).error().code, Errc::unavailable);
}

TEST_F(OsFiles, DanglingLinkExistsWithoutTarget) {
  ASSERT_EQ(::symlink("missing", (root + "/link").c_str()), 0);
  EXPECT_TRUE(exists(root + "/link"));
  EXPECT_FALSE(target_exists(root + "/link"));
}

TEST_F(OsFiles, ListingIsSortedAndReportsErrors) {
  ASSERT_TRUE(write_atomic(root + "/b", ""));
  ASSERT_TRUE(write_durably(root + "/.a", ""));
  int error = 0;
  EXPECT_TRUE(list_folder(root + "/b", &error).empty());
  EXPECT_EQ(error, ENOTDIR);
  EXPECT_EQ(list_folder(root, &error), (std::vector<std::string>{".a", "b"}));
  EXPECT_EQ(error, 0);
}

}  // namespace
}  // namespace pgdba::os
