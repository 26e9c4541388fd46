// What is made of a server's answer to auth_query.
#include "pooler/auth/auth_answer.h"

#include <gtest/gtest.h>

#include "wire/pg_build.h"

namespace pgdba::pooler {
namespace {

using Rows = std::vector<std::vector<wire::Value>>;

std::string answer(size_t columns, const Rows& rows) {
  std::string out;
  wire::append_parse_complete(out);
  wire::append_bind_complete(out);
  wire::append_row_description(out, std::vector<wire::Column>(columns, wire::Column{.name = "x"}));
  for (const auto& row : rows) wire::append_data_row(out, row);
  wire::append_command_complete(out, "SELECT 1");
  wire::append_ready_for_query(out, 'I');
  return out;
}

// "known SECRET", "unknown", or the problem.
std::string read(const std::string& bytes) {
  const AuthAnswer read = read_auth_answer(bytes);
  EXPECT_TRUE(read.ready);
  if (!read.problem.empty()) return read.problem;
  return read.secret ? "known " + read.secret->reveal() : "unknown";
}

TEST(AuthAnswer, who_exists) {
  const std::string longest(65535, 'x'), longer(65536, 'x');
  EXPECT_EQ(read(answer(2, {{"u", "pw"}})), "known pw");
  EXPECT_EQ(read(answer(2, {{"u", std::nullopt}})), "known ") << "who cannot log in with a password";
  EXPECT_EQ(read(answer(2, {})), "unknown");
  EXPECT_EQ(read(answer(2, {{std::nullopt, std::nullopt}})), "unknown") << "a function that returns a record says so";
  EXPECT_EQ(read(answer(2, {{"u", longest}})), "known " + longest);
  EXPECT_EQ(read(answer(2, {{"u", longer}})), "the secret is too long");
  EXPECT_EQ(read(answer(1, {{"pw"}})), "expected 2 columns from auth_query, not 1");
}

}  // namespace
}  // namespace pgdba::pooler
