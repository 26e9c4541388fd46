// A member in a paused cluster.
#include <gtest/gtest.h>

#include "unit/ha/member.h"

namespace pgdba::ha {
namespace {

// The agent aborted, because it read the revision of the missing key.
TEST(Pause, ContinuesWhenTheConfigKeyIsDeletedAfterASwitchover) {
  Following member;
  member.cluster.term->value.cause = "switchover";
  member.cluster.config->value.pause = true;
  member.step();
  member.cluster.config.reset();
  member.step();
  EXPECT_EQ(member.core.status(member.view.now).situation, Situation::paused);
}

}  // namespace
}  // namespace pgdba::ha
