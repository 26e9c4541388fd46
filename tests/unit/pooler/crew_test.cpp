// When one thread does the rounds of all workers.
#include "pooler/workers/crew.h"

#include <gtest/gtest.h>

namespace pgdba::pooler {
namespace {

TEST(Crew, parts_at_once_under_load_and_joins_after_a_calm_while) {
  Crew crew;
  Crew::Load load;
  // One letter for each second: 1 or more threads.
  const auto threads = [&](int seconds, int64_t percent, int connections) {
    std::string seen;
    for (int i = 0; i < seconds; ++i) {
      load = {load.at + 1'000'000, load.cpu + percent * 10'000, connections};
      seen += crew.one_is_enough(load) ? '1' : 'm';
    }
    return seen;
  };
  EXPECT_EQ(threads(3, 60, 64), "111");
  EXPECT_EQ(threads(1, 80, 2), "m") << "two clients can fill a core";
  EXPECT_EQ(threads(7, 60, 2), "mmmmmmm");
  EXPECT_EQ(threads(6, 40, 2), "mmmm11");
  EXPECT_EQ(threads(7, 0, 65), "mmmmmmm");
}

}  // namespace
}  // namespace pgdba::pooler
