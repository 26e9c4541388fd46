// Servers that a pool opens at the candidate of a switchover.
#include "unit/pool/rig.h"

namespace pgdba::pool::testing {
namespace {

// Member x leads, and the pool is full with servers 1 to 4, which have been used just now. Client d has no server.
void four_idle(Rig& rig) {
  rig.directory.databases["db"].route = Route::primary;
  rig.settings.default_pool_size = 4;
  rig.run(R"(
    route open 1 x
    a! in
    1! up
    b! in
    c! in
    d! in
    a: Q(select 1)
    b: Q(select 2)
    2! up
    c: Q(select 3)
    3! up
    d: Q(select 4)
    4! up
    1: C(SELECT 0) Z(I)
    2: C(SELECT 0) Z(I)
    3: C(SELECT 0) Z(I)
    4: C(SELECT 0) Z(I)
  )");
  rig.directory.verify = "verify";
}

// And servers 5 to 7 rest at member y, in place of 1 to 3.
void three_ahead(Rig& rig) {
  four_idle(rig);
  rig.run(R"(
    route open 1 x y
    5! up
    6! up
    7! up
    5: D(standby) C(SELECT 1) Z(I)
    6: D(standby) C(SELECT 1) Z(I)
    7: D(standby) C(SELECT 1) Z(I)
  )");
}

TEST(PoolPreconnect, idle_servers_are_traded_for_some_at_the_candidate) {
  const ScriptRow rows[] = {
      {"a quarter stays and serves, and what the candidate says counts for nothing", R"(
       route open 1 x y
       > 1: X
       > 2: X
       > 3: X
       > 1! closed
       > 5! connect to y
       > 2! closed
       > 6! connect to y
       > 3! closed
       > 7! connect to y
       5! up
       > 5: Q(verify)
       5: D(right) C(SELECT 1) Z(I)
       a: Q(select 1)
       > 4: Q(select 1)
       b: Q(select 2)
       4: D(a1) C(SELECT 1) Z(I)
       > 4: Q(select 2)
       > a: D(a1) C(SELECT 1) Z(I)
      )",
       four_idle, false},
      {"who finds no idle server meanwhile gets a new one at the old primary", R"(
       a: Q(begin)
       > 4: Q(begin)
       b: Q(select 2)
       > 8! connect
      )",
       [](Rig& rig) { three_ahead(rig), rig.settings.default_pool_size = 5; }, false},
      {"a server that somebody waits for is not traded", R"(
       a: Q(begin)
       > 4: Q(begin)
       b: Q(begin)
       > 3: Q(begin)
       c: Q(select 3)
       > 2: Q(select 3)
       d: Q(begin)
       > 1: Q(begin)
       e! in
       e: Q(select 5)
       route open 1 x y
       2: C(SELECT 0) Z(I)
       > 2: Q(select 5)
       > c: C(SELECT 0) Z(I)
       2: C(SELECT 0) Z(I)
       > 2: X
       > e: C(SELECT 0) Z(I)
       > 2! closed
       > 5! connect to y
      )",
       four_idle, false},
      {"servers that nobody has needed lately only end", R"(
       wait 2
       a: Q(select 1)
       > 4: Q(select 1)
       route open 1 x y
       > 1: X
       > 2: X
       > 3: X
       > 1! closed
       > 2! closed
       > 3! closed
      )",
       four_idle, false},
      {"a refusal there ends the trade, and no client hears of it", R"(
       route open 1 x y
       > 1: X
       > 1! closed
       > 5! connect to y
       5! connected
       5: E(53300)
       > 5! closed
       tick 0.3
       a: Q(select 1)
       > 4: Q(select 1)
      )",
       [](Rig& rig) { four_idle(rig), rig.settings.connects_at_once = 1; }, false},
  };
  for (const ScriptRow& row : rows) expect_script(row);
}

TEST(PoolPreconnect, they_are_lent_only_on_the_word_of_the_new_primary) {
  const ScriptRow rows[] = {
      {"one asks until the gate is open, then each of the others", R"(
       route closed 1 x y
       a: Q(select 1)
       b: Q(select 2)
       wait 3
       route open 2 y
       > 4: X
       > 7: Q(verify)
       > 4! closed
       7: D(standby) C(SELECT 1) Z(I)
       > 7: Q(verify FROM pg_catalog.pg_sleep(0.003))
       7: D(gated) C(SELECT 1) Z(I)
       > 7: Q(verify FROM pg_catalog.pg_sleep(0.003))
       7: D(right) C(SELECT 1) Z(I)
       > 5: Q(verify)
       > 6: Q(verify)
       > 7: Q(select 1)
       6: D(right) C(SELECT 1) Z(I)
       > 6: Q(select 2)
       5: D(wrong) C(SELECT 1) Z(I)
       > 5: X
       > 5! closed
      )",
       three_ahead, false},
      {"another asks in place of one that is lost", R"(
       route open 2 y
       > 4: X
       > 7: Q(verify)
       > 4! closed
       7! lost
       > 6: Q(verify)
       > 7: X
       > 7! closed
      )",
       three_ahead, false},
      {"a login that is refused after the change ends no client while others wait for the promotion", R"(
       route closed 1 x y
       > 1: X
       > 2: X
       > 3: X
       > 1! closed
       > 5! connect to y
       > 2! closed
       > 6! connect to y
       > 3! closed
       > 7! connect to y
       5! up
       > 5: Q(verify)
       a: Q(select 1)
       route open 2 y
       > 4: X
       > 4! closed
       6! connected
       6: E(53300)
       > 6! closed
       5: D(right) C(SELECT 1) Z(I)
       > 5: Q(select 1)
      )",
       four_idle, false},
      {"the switchover is called off", R"(
       route closed 1 x y
       a: Q(select 1)
       route open 1 x
       > 4: Q(select 1)
       > 5: X
       > 6: X
       > 7: X
       > 7! closed
       > 6! closed
       > 5! closed
      )",
       three_ahead, false},
      {"another member leads", R"(
       route open 2 z
       > 4: X
       > 5: X
       > 6: X
       > 7: X
       > 4! closed
       > 7! closed
       > 6! closed
       > 5! closed
      )",
       three_ahead, false},
  };
  for (const ScriptRow& row : rows) expect_script(row);
}

TEST(PoolPreconnect, a_pause_does_not_wait_for_them) {
  Rig rig;
  three_ahead(rig);
  rig.core().pause("db");
  EXPECT_EQ(rig.core().remaining("db").servers, 0);
  rig.end();
}

}  // namespace
}  // namespace pgdba::pool::testing
