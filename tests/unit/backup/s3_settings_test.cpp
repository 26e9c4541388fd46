#include <gtest/gtest.h>

#include "backup/repository.h"
#include "base/text.h"

namespace pgdba::backup {
namespace {

Repository s3_repository(const std::string& location, const std::string& endpoint = "") {
  Repository out;
  out.plan.repo = location;
  out.plan.endpoint = endpoint;
  out.keys.s3_key = Secret("access");
  out.keys.s3_secret = Secret("hidden");
  return out;
}

std::string generated(const Repository& repository, const std::string& name) {
  for (const std::string& line : split(settings_text(repository).value(), '\n')) {
    if (line.starts_with(name + "=")) return line.substr(name.size() + 1);
  }
  return "(absent)";
}

TEST(S3Settings, AmazonUsesHostStyleUnlessTheBucketNameHasDots) {
  const Repository plain = s3_repository("s3://bucket/a.b");
  EXPECT_EQ(generated(plain, "repo1-s3-endpoint"), "s3.us-east-1.amazonaws.com");
  EXPECT_EQ(generated(plain, "repo1-s3-uri-style"), "host");
  EXPECT_EQ(generated(plain, "repo1-path"), "/a.b");
  const Repository dotted = s3_repository("s3://backups.example.com");
  EXPECT_EQ(generated(dotted, "repo1-s3-bucket"), "backups.example.com");
  EXPECT_EQ(generated(dotted, "repo1-s3-uri-style"), "path");
  EXPECT_EQ(generated(dotted, "repo1-path"), "/");
}

TEST(S3Settings, ChinaRegionsHaveTheirOwnDomain) {
  Repository repository = s3_repository("s3://bucket");
  repository.plan.region = "cn-northwest-1";
  EXPECT_EQ(generated(repository, "repo1-s3-endpoint"), "s3.cn-northwest-1.amazonaws.com.cn");
  repository.plan.endpoint = "store.test";
  EXPECT_EQ(generated(repository, "repo1-s3-endpoint"), "store.test");
}

// A plan of an earlier release has no style.
TEST(S3Settings, AnEndpointUsesPathStyleUnlessThePlanHasAStyle) {
  Repository repository = s3_repository("s3://bucket", "store.test:9000");
  EXPECT_EQ(generated(repository, "repo1-s3-uri-style"), "path");
  repository.plan.uri_style = "host";
  repository.plan = wire::parse_backup_plan(json_of(repository.plan)).value();
  EXPECT_EQ(generated(repository, "repo1-s3-uri-style"), "host");
}

TEST(S3Settings, AnInstanceRoleReplacesTheKeys) {
  Repository repository = s3_repository("s3://bucket");
  EXPECT_EQ(generated(repository, "repo1-s3-key"), "access");
  EXPECT_EQ(generated(repository, "repo1-s3-key-type"), "(absent)");
  repository.plan.instance_role = true;
  repository.plan = wire::parse_backup_plan(json_of(repository.plan)).value();
  EXPECT_EQ(generated(repository, "repo1-s3-key-type"), "auto");
  EXPECT_EQ(generated(repository, "repo1-s3-key"), "(absent)");
  EXPECT_EQ(generated(repository, "repo1-s3-key-secret"), "(absent)");
}

TEST(S3Settings, PgBackRestHasNoQueueLimit) {
  EXPECT_EQ(generated(s3_repository("s3://bucket"), "archive-push-queue-max"), "(absent)");
}

}  // namespace
}  // namespace pgdba::backup
