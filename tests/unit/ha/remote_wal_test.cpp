#include "ha/standby_cluster/remote_wal.h"

#include <gtest/gtest.h>

namespace pgdba::ha {
namespace {

// Both sides have timeline 2 from position 100. The source left it at 200 and has reached 300.
class RemoteWal : public testing::Test {
 protected:
  RemoteWal() {
    local.control.emplace().system_id = source.system_id = 7;
    local.timeline_starts = {{1, Lsn{}}, {2, Lsn{100}}};
    local.timeline_nonces[2] = source.marks[2] = "same";
    source.timeline = 3;
    source.ends = {{1, Lsn{100}}, {2, Lsn{200}}};
    source.flush_lsn = Lsn{300};
  }
  WalRelation at(uint32_t timeline, uint64_t end) { return compare_wal(local, {0, timeline, Lsn{end}}, source); }

  model::LocalPg local;
  UpstreamHistory source;
};

TEST_F(RemoteWal, positions_compare_with_the_fork_or_the_end) {
  EXPECT_EQ(at(2, 200), WalRelation::ancestor);
  EXPECT_EQ(at(2, 201), WalRelation::diverged);
  EXPECT_EQ(at(3, 300), WalRelation::ancestor);
  EXPECT_EQ(at(3, 301), WalRelation::ahead);
  EXPECT_EQ(at(4, 150), WalRelation::diverged);
  source.system_id = 8;
  EXPECT_EQ(at(2, 150), WalRelation::other_system);
}

TEST_F(RemoteWal, different_marks_collide_even_in_an_ancestor) {
  source.marks[2] = "other";
  EXPECT_EQ(at(2, 150), WalRelation::collision);
  EXPECT_EQ(at(4, 400), WalRelation::collision);
}

TEST_F(RemoteWal, a_timeline_without_a_mark_compares_by_its_start) {
  local.timeline_nonces[2] = derived_mark(Lsn{100});
  EXPECT_EQ(at(2, 150), WalRelation::ancestor);
  EXPECT_EQ(marks_of(source).at(3), derived_mark(Lsn{200}));
  local.timeline_starts[2] = Lsn{90};
  EXPECT_EQ(at(2, 150), WalRelation::collision);
}

}  // namespace
}  // namespace pgdba::ha
