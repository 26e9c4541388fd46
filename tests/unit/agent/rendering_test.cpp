#include "agent/rendering.h"

#include <gtest/gtest.h>

namespace pgdba::agent {
namespace {

using Outcome = Rendering::Outcome;

constexpr BootTime at(int seconds) {
  return BootTime{} + std::chrono::seconds(seconds);
}

TEST(Rendering, what_changes_meanwhile_is_rendered_afterwards) {
  Rendering it;
  EXPECT_TRUE(it.ask());
  EXPECT_FALSE(it.ask());
  EXPECT_FALSE(it.seen_by(at(1)));
  EXPECT_TRUE(it.end(Outcome::done, at(2)));
  EXPECT_TRUE(it.ask());
  EXPECT_FALSE(it.end(Outcome::done, at(3)));
  EXPECT_FALSE(it.seen_by(at(2)));
  EXPECT_TRUE(it.seen_by(at(3)));
}

TEST(Rendering, one_that_did_not_get_through_comes_again) {
  Rendering it;
  EXPECT_TRUE(it.ask());
  EXPECT_TRUE(it.end(Outcome::dropped, at(1)));
  EXPECT_TRUE(it.ask());
  EXPECT_FALSE(it.end(Outcome::failed, at(2)));
  EXPECT_FALSE(it.seen_by(at(3)));
  EXPECT_FALSE(it.retry_due(at(3)));
  EXPECT_TRUE(it.retry_due(at(8)));
  EXPECT_TRUE(it.failed_at() == at(2));
  EXPECT_TRUE(it.ask());
  EXPECT_FALSE(it.failed_at().has_value());
}

}  // namespace
}  // namespace pgdba::agent
