#include "pg/server/stream_filter.h"

#include <gtest/gtest.h>

namespace pgdba::pg {
namespace {

TEST(StreamFilter, refused_receivers_do_not_stream) {
  StreamFilter filter;
  BootTime now{};
  EXPECT_TRUE(filter.is_streaming(1, false, now));
  now += 2s;
  for (int pid = 2; pid < 50; ++pid, now += 200ms) EXPECT_FALSE(filter.is_streaming(pid, false, now));
  EXPECT_TRUE(filter.is_streaming(50, true, now));
  EXPECT_FALSE(filter.is_streaming(0, false, now));
}

TEST(StreamFilter, an_idle_receiver_that_survives_streams) {
  StreamFilter filter;
  const BootTime start{};
  EXPECT_FALSE(filter.is_streaming(0, false, start));
  EXPECT_FALSE(filter.is_streaming(7, false, start + 10s));
  EXPECT_TRUE(filter.is_streaming(7, false, start + 11s));
  EXPECT_TRUE(filter.is_streaming(7, false, start + 1h));
}

}  // namespace
}  // namespace pgdba::pg
