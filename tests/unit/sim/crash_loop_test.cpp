// A server that starts successfully and crashes at once, as on a disk that is nearly full.
#include "unit/sim/story.h"

namespace pgdba::sim {
namespace {

TEST(CrashLoop, a_replica_is_restarted_at_growing_intervals) {
  Story story;
  Postgres& server = story.world().node(2).pg;
  story.run("wait 1s");
  int crashes = 0;
  for (int step = 0; step < 150; ++step) {
    const bool running = server.answers();
    story.run(running ? "wait 200ms\nc: postmaster killed" : "wait 200ms");
    crashes += running ? 1 : 0;
  }
  EXPECT_GE(crashes, 5);
  EXPECT_LE(crashes, 15);
  story.run("wait 10s");
  EXPECT_TRUE(server.answers());
}

}  // namespace
}  // namespace pgdba::sim
