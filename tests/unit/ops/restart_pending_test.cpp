#include "ops/restart_pending.h"

#include <gtest/gtest.h>

namespace pgdba::ops {
namespace {

using Names = std::vector<std::string>;

Sight current_cluster() {
  Sight status;
  for (const char* name : {"a", "b"}) {
    MemberSight member;
    member.name = name;
    member.status.emplace().state = model::PgState::running;
    member.status->pgdba.emplace().config_revision = 7;
    status.members.push_back(member);
  }
  return status;
}

TEST(RestartPending, AMemberThatStopsRespondingIsOutdated) {
  const Sight earlier = current_cluster();
  Sight now = earlier;
  EXPECT_EQ(members_with_outdated_reports(earlier, now), Names{});
  now.members[0].status.reset();
  EXPECT_EQ(members_with_outdated_reports(earlier, now), Names{"a"});
  EXPECT_EQ(members_with_outdated_reports(now, now), Names{});
}

TEST(RestartPending, AServerThatDoesNotRespondIsOutdatedUnlessItIsStopped) {
  Sight now = current_cluster();
  now.members[0].status->state.reset();
  now.members[1].status->state = model::PgState::stopped;
  now.members[1].status->pgdba->config_pending = true;
  EXPECT_EQ(members_with_outdated_reports(now, now), Names{"a"});
}

TEST(RestartPending, AnOlderRevisionIsOutdatedEvenIfAllMembersHaveIt) {
  Sight now = current_cluster();
  now.members[1].status->pgdba->config_revision = 8;
  EXPECT_EQ(members_with_outdated_reports(now, now), Names{"a"});
  now = current_cluster();
  for (MemberSight& member : now.members) member.status->pgdba->config_pending = true;
  EXPECT_EQ(members_with_outdated_reports(now, now), (Names{"a", "b"}));
}

}  // namespace
}  // namespace pgdba::ops
