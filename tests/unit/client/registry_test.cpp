#include "client/registry.h"

#include <gtest/gtest.h>
#include <sys/stat.h>

#include <cstdlib>
#include <filesystem>

#include "os/files.h"

namespace pgdba::client {

namespace {

class RegistryTest : public testing::Test {
 protected:
  void SetUp() override {
    char directory[] = "/tmp/pgdba-registry-XXXXXX";
    ASSERT_NE(::mkdtemp(directory), nullptr);
    directory_ = directory;
    ::unsetenv("PGDBA_REST_USER");
    ::unsetenv("PGDBA_REST_PASSWORD");
  }
  void TearDown() override { std::filesystem::remove_all(directory_); }
  Registry registry() const { return Registry(directory_ + "/.pgdba"); }
  std::string directory_;
};

TEST_F(RegistryTest, keeps_what_was_put_private_and_sorted) {
  Registered external;
  external.name = "b";
  external.scope = "demo";
  external.system_identifier = "7";
  external.members = {{"one", "http://x:8008"}, {"two", ""}};
  external.pg_host = "localhost";
  external.pg_port = 5432;
  Registered managed;
  managed.name = "a";
  managed.managed = true;
  managed.root = "/var/lib/pgdba/a";
  ASSERT_TRUE(registry().put(external));
  ASSERT_TRUE(registry().put(managed));
  auto read = registry().read();
  ASSERT_TRUE(read) << read.error().text;
  EXPECT_EQ(*read, (std::vector<Registered>{managed, external}));
  struct stat info{};
  ASSERT_EQ(::stat(registry().file().c_str(), &info), 0);
  EXPECT_EQ(info.st_mode & 0777u, 0600u);
  EXPECT_TRUE(*registry().remove("a"));
  EXPECT_FALSE(*registry().remove("a"));
  EXPECT_EQ(registry().read()->size(), 1u);
}

TEST_F(RegistryTest, a_damaged_file_is_an_error_and_is_not_overwritten) {
  ASSERT_TRUE(os::make_private_folder(directory_ + "/.pgdba"));
  ASSERT_TRUE(os::write_atomic(registry().file(), "{\"clusters\": 7"));
  EXPECT_FALSE(registry().read());
  EXPECT_FALSE(registry().put(Registered{}));
  EXPECT_EQ(os::read_file(registry().file()).value_or(""), "{\"clusters\": 7");
}

TEST_F(RegistryTest, credentials_by_cluster_then_for_all_and_only_from_a_private_file) {
  ASSERT_TRUE(os::make_private_folder(directory_ + "/.pgdba"));
  EXPECT_EQ(registry().credentials("x")->user, "");
  ASSERT_TRUE(os::write_atomic(registry().credentials_file(), "# mine\n*:any:p1\nprod:me:a\\:b\\\\c:d\n"));
  EXPECT_EQ(registry().credentials("prod")->user, "me");
  EXPECT_EQ(registry().credentials("prod")->password.reveal(), "a:b\\c:d");
  EXPECT_EQ(registry().credentials("other")->user, "any");
  ASSERT_EQ(::chmod(registry().credentials_file().c_str(), 0644), 0);
  auto refused = registry().credentials("prod");
  ASSERT_FALSE(refused);
  EXPECT_NE(refused.error().next.find("chmod 600"), std::string::npos);
  ::setenv("PGDBA_REST_USER", "env", 1);
  EXPECT_EQ(registry().credentials("prod")->user, "env");
  ::unsetenv("PGDBA_REST_USER");
}

}  // namespace

}  // namespace pgdba::client
