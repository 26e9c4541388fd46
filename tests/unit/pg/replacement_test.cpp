#include "pg/datadir/replacement.h"

#include <gtest/gtest.h>

#include <filesystem>

#include "unit/guardian/scratch.h"

namespace pgdba::pg {
namespace {

// The link was moved aside, so the new data went to another disk and --discard-old left the old data.
TEST(Replacement, RefusesALinkedDataDirectory) {
  const test::Scratch scratch;
  const Layout layout = Layout::beside(scratch.path + "/data");
  std::filesystem::create_directory(layout.state_dir);
  std::filesystem::create_directory(scratch.path + "/disk");
  std::filesystem::create_directory_symlink(scratch.path + "/disk", layout.data_dir);
  const auto refused = replace_data(layout, "1", false);
  ASSERT_FALSE(refused);
  EXPECT_NE(refused.error().text.find("/disk/pgdata"), std::string::npos) << refused.error().text;
  EXPECT_TRUE(std::filesystem::is_symlink(layout.data_dir));

  std::filesystem::remove(layout.data_dir);
  std::filesystem::rename(scratch.path + "/disk", layout.data_dir);
  EXPECT_TRUE(replace_data(layout, "1", false));
  EXPECT_TRUE(std::filesystem::is_directory(kept_data(layout) + "/1/data"));
}

}  // namespace
}  // namespace pgdba::pg
