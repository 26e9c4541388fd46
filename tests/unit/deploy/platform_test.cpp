#include <gtest/gtest.h>

#include "deploy/common/programs.h"
#include "deploy/server/join/join_checks.h"

namespace pgdba::deploy {
namespace {

TEST(Platform, etcd_is_allowed_to_run_on_arm) {
  EXPECT_EQ(etcd_variables("aarch64"), (Variables{{"ETCD_UNSUPPORTED_ARCH", "arm64"}}));
  EXPECT_TRUE(etcd_variables("x86_64").empty());
}

TEST(Platform, a_data_server_needs_the_architecture_of_its_cluster) {
  Requirements sent;
  sent.architecture = "aarch64";
  const std::string required = parse_requirements(format_requirements(sent)).value().architecture;
  EXPECT_TRUE(compare_architecture("aarch64", required));
  const auto refused = compare_architecture("x86_64", required);
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().exit, Exit::refused);
}

}  // namespace
}  // namespace pgdba::deploy
