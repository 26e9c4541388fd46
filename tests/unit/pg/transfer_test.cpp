// The limit on time without progress, with ordinary processes in place of a transfer.
#include "pg/datadir/transfer.h"

#include <gtest/gtest.h>

#include <string>
#include <utility>

#include "net/loop.h"

namespace pgdba::pg {
namespace {

Result<std::string> run_script_as_transfer(Transfer::Program program, const std::string& script) {
  net::Loop loop;
  Transfer transfer;
  transfer.program = program;
  transfer.process.argv = {"/bin/bash", "-c", script};
  transfer.stall_timeout = 2s;
  return net::run_blocking(loop, run_transfer(loop, std::move(transfer), loop.after(60s)), loop.after(61s));
}

TEST(Transfer, a_program_that_receives_nothing_is_stopped) {
  for (const auto program : {Transfer::Program::rewind, Transfer::Program::basebackup}) {
    const auto result = run_script_as_transfer(program, "echo '1/2 kB (50%), 0/1 tablespace'; exec sleep 100");
    ASSERT_FALSE(result);
    EXPECT_NE(result.error().text.find("received no data"), std::string::npos) << result.error().text;
  }
}

TEST(Transfer, a_trickle_of_data_is_progress) {
  const auto result = run_script_as_transfer(
      Transfer::Program::basebackup,
      "echo '1/2 kB (50%), 0/1 tablespace'; exec cat <(for i in {1..20}; do sleep 0.2; echo; done; echo complete)");
  ASSERT_TRUE(result) << result.error().text;
  EXPECT_TRUE(result->ends_with("complete\n"));
}

TEST(Transfer, restore_command_has_no_limit) {
  EXPECT_EQ(run_script_as_transfer(Transfer::Program::rewind, "sleep 4; echo complete").value_or(""), "complete\n");
}

}  // namespace
}  // namespace pgdba::pg
