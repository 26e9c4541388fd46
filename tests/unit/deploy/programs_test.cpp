#include "deploy/common/programs.h"

#include <gtest/gtest.h>

#include <cstdlib>

#include "deploy/compose/docker.h"
#include "os/files.h"

namespace pgdba::deploy {
namespace {

// A program that hung kept `pgdba up` waiting for ever.
TEST(Programs, one_that_hangs_is_killed) {
  auto output = run_for_output({"sleep", "60"}, 100ms);
  ASSERT_FALSE(output);
  EXPECT_EQ(output.error().code, Errc::timeout);
  EXPECT_EQ(output.error().text, "sleep timed out and was killed");
}

TEST(Programs, output_and_failure_are_told) {
  EXPECT_EQ(run_for_output({"pwd"}).value(), "/\n");
  EXPECT_EQ(run_for_output({"sh", "-c", "echo no >&2; exit 1"}).error().text, "sh failed: no");
  EXPECT_EQ(run_for_output({"no-such-program-here"}).error().code, Errc::invalid);
}

// PATH holds nothing but a script of that name, so no Docker is needed.
struct ScriptAsDocker : ::testing::Test {
  std::string path = std::getenv("PATH");
  std::string directory = "/tmp/pgdba-programs-XXXXXX";

  void SetUp() override {
    ASSERT_NE(::mkdtemp(directory.data()), nullptr);
    ::setenv("PATH", directory.c_str(), 1);
  }
  void TearDown() override {
    ::setenv("PATH", path.c_str(), 1);
    (void)os::remove_tree(directory);
  }
  void install(const std::string& script) const {
    ASSERT_TRUE(os::write_atomic(directory + "/docker", "#!/bin/sh\n" + script, 0700, false));
  }
};

TEST_F(ScriptAsDocker, gets_its_surroundings_and_has_two_outputs) {
  install("echo $1 $PWD ${EMPTY+set} ${HOME-unset}; echo bad >&2; exit 3");
  DockerCall call;
  call.arguments = {"ps"};
  call.folder = "/";
  call.variables = {"EMPTY="};
  call.without = {"HOME"};
  const DockerAnswer answer = run_docker(call).value();
  EXPECT_EQ(answer.output, "ps / set unset\n");
  EXPECT_EQ(answer.complaint, "bad\n");
  EXPECT_EQ(answer.code, 3);
  call.folder = directory + "/gone";
  EXPECT_EQ(run_docker(call).value().code, 1);
}

TEST_F(ScriptAsDocker, may_be_missing_or_hang) {
  DockerCall call;
  call.patience = 100ms;
  EXPECT_EQ(run_docker(call).error().code, Errc::not_found);
  install("exec /bin/sleep 60");
  EXPECT_EQ(run_docker(call).error().code, Errc::timeout);
}

}  // namespace
}  // namespace pgdba::deploy
