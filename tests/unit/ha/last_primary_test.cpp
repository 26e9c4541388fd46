#include "ha/election/last_primary.h"

#include <gtest/gtest.h>

namespace pgdba::ha {
namespace {

TEST(LastPrimary, a_result_expires_and_a_primary_counts_for_ttl) {
  LastPrimary last;
  BootTime now{1h};
  last.note_address("a", "postgres://a:1/postgres");
  EXPECT_FALSE(last.knows("b"));
  const FetchHistory query = last.next_query(now).value_or(FetchHistory());
  EXPECT_EQ(query.from, "a");
  EXPECT_FALSE(last.next_query(now + 1s).has_value()) << "the first one is in flight";
  EXPECT_FALSE(last.was_queried(now));
  last.completed(query, now, true);
  EXPECT_TRUE(last.was_queried(now));

  now += 9s;
  EXPECT_FALSE(last.was_queried(now));
  EXPECT_TRUE(last.next_query(now).has_value());
  last.completed(query, now, false);
  EXPECT_TRUE(last.responded_as_primary(now, 10s));
  EXPECT_FALSE(last.responded_as_primary(now + 1s, 10s));
}

}  // namespace
}  // namespace pgdba::ha
