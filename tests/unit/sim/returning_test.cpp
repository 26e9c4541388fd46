// Members that go away and return, told as stories.
#include "unit/sim/story.h"

namespace pgdba::sim {
namespace {

constexpr std::string_view kAway = R"(
  c: power lost
  wait 60s
  c: power back
  until settled
)";

// A stopped member's slot was dropped after 2 to 3 s: it asked for removed WAL for ever.
TEST(Returning, within_member_slots_ttl_finds_its_wal) {
  Story story([](Plan& plan) { plan.removes_wal = 1s; });
  const std::string told = story.run(kAway);
  EXPECT_EQ(told.find('!'), std::string::npos) << told;
  EXPECT_EQ(told.find("clone"), std::string::npos) << told;
}

TEST(Returning, whose_wal_is_gone_is_cloned_anew) {
  Story story([](Plan& plan) {
    plan.removes_wal = 1s;
    plan.member_slots_ttl = 5s;
  });
  const std::string told = story.run(kAway);
  EXPECT_EQ(told.find('!'), std::string::npos) << told;
  EXPECT_NE(told.find("> c: clone from a: WAL starting at LSN is no longer available on a"), std::string::npos) << told;
}

}  // namespace
}  // namespace pgdba::sim
