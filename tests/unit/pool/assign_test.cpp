// Which client gets which server when, and what happens to a server between two clients.
#include "unit/pool/rig.h"

namespace pgdba::pool::testing {
namespace {

TEST(PoolAssign, first_come_first_served) {
  const ScriptRow rows[] = {
      {"first come, first served", R"(
       c! in
       a: Q(select 1)
       > 1: Q(select 1)
       c: Q(select 3)
       b: Q(select 2)
       1: D(a1) C(SELECT 1) Z(I)
       > 1: Q(select 3)
       > a: D(a1) C(SELECT 1) Z(I)
       1: D(c1) C(SELECT 1) Z(I)
       > 1: Q(select 2)
       > c: D(c1) C(SELECT 1) Z(I)
       1: D(b1) C(SELECT 1) Z(I)
       > b: D(b1) C(SELECT 1) Z(I)
      )"},
      {"as many servers as clients wait, up to the pool's size", R"(
       c! in
       a: Q(select 1)
       > 1: Q(select 1)
       b: Q(select 2)
       > 2! connect
       c: Q(select 3)
       2! up
       > 2: Q(select 2)
       2: D(b1) C(SELECT 1) Z(I)
       > 2: Q(select 3)
       > b: D(b1) C(SELECT 1) Z(I)
       1: D(a1) C(SELECT 1) Z(I)
       > a: D(a1) C(SELECT 1) Z(I)
       2: D(c1) C(SELECT 1) Z(I)
       > c: D(c1) C(SELECT 1) Z(I)
       a: Q(select 1)
       > 2: Q(select 1)
      )",
       [](Rig& rig) { rig.settings.default_pool_size = 2; }},
      {"the server used last is used next", R"(
       a: Q(select 1)
       > 1: Q(select 1)
       b: Q(select 2)
       > 2! connect
       2! up
       > 2: Q(select 2)
       1: D(a1) C(SELECT 1) Z(I)
       > a: D(a1) C(SELECT 1) Z(I)
       2: D(b1) C(SELECT 1) Z(I)
       > b: D(b1) C(SELECT 1) Z(I)
       a: Q(select 1)
       > 2: Q(select 1)
       2: D(a1) C(SELECT 1) Z(I)
       > a: D(a1) C(SELECT 1) Z(I)
       a: Q(select 1)
       > 2: Q(select 1)
      )",
       [](Rig& rig) { rig.settings.default_pool_size = 2; }},
      {"round robin", R"(
       a: Q(select 1)
       > 1: Q(select 1)
       b: Q(select 2)
       > 2! connect
       2! up
       > 2: Q(select 2)
       1: D(a1) C(SELECT 1) Z(I)
       > a: D(a1) C(SELECT 1) Z(I)
       2: D(b1) C(SELECT 1) Z(I)
       > b: D(b1) C(SELECT 1) Z(I)
       a: Q(select 1)
       > 1: Q(select 1)
       1: D(a1) C(SELECT 1) Z(I)
       > a: D(a1) C(SELECT 1) Z(I)
       a: Q(select 1)
       > 2: Q(select 1)
      )",
       [](Rig& rig) { rig.settings.default_pool_size = 2; rig.settings.server_round_robin = true; }},
      {"the first connection goes alone, then a few at once", R"(
       a! in
       > a: R
       > 1! connect
       b! in
       > b: R
       c! in
       > c: R
       d! in
       > d: R
       e! in
       > e: R
       f! in
       > f: R
       1! up
       > a: S(client_encoding,UTF8) S(DateStyle,ISO) S(TimeZone,UTC) S(standard_conforming_strings,on) S(application_name,) S(server_version,15) K Z(I)
       > b: S(client_encoding,UTF8) S(DateStyle,ISO) S(TimeZone,UTC) S(standard_conforming_strings,on) S(application_name,) S(server_version,15) K Z(I)
       > c: S(client_encoding,UTF8) S(DateStyle,ISO) S(TimeZone,UTC) S(standard_conforming_strings,on) S(application_name,) S(server_version,15) K Z(I)
       > d: S(client_encoding,UTF8) S(DateStyle,ISO) S(TimeZone,UTC) S(standard_conforming_strings,on) S(application_name,) S(server_version,15) K Z(I)
       > e: S(client_encoding,UTF8) S(DateStyle,ISO) S(TimeZone,UTC) S(standard_conforming_strings,on) S(application_name,) S(server_version,15) K Z(I)
       > f: S(client_encoding,UTF8) S(DateStyle,ISO) S(TimeZone,UTC) S(standard_conforming_strings,on) S(application_name,) S(server_version,15) K Z(I)
       a: Q(select 1)
       > 1: Q(select 1)
       b: Q(select 2)
       > 2! connect
       c: Q(select 3)
       > 3! connect
       d: Q(select 4)
       > 4! connect
       e: Q(select 5)
       > 5! connect
       f: Q(select 6)
       2! up
       > 2: Q(select 2)
       > 6! connect
      )",
       [](Rig& rig) { rig.settings.default_pool_size = 20; }, false},
      {"all servers have gone: one is tried, and the others follow it", R"(
       a! in
       > a: R
       > 1! connect
       1! up
       > a: S(client_encoding,UTF8) S(DateStyle,ISO) S(TimeZone,UTC) S(standard_conforming_strings,on) S(application_name,) S(server_version,15) K Z(I)
       b! in
       1! lost
       > 1: X
       > 1! closed
       a: Q(select 1)
       > 2! connect
       b: Q(select 2)
       2! up
       > 2: Q(select 1)
       > 3! connect
      )",
       [](Rig& rig) { rig.settings.default_pool_size = 20; }, false},
      {"a server that lay idle is asked first", R"(
       wait 31
       a: Q(select 1)
       > 1: Q(check)
       b: Q(select 2)
       1: I Z(I)
       > 1: Q(select 1)
       1: D(a1) C(SELECT 1) Z(I)
       > 1: Q(select 2)
       > a: D(a1) C(SELECT 1) Z(I)
       1: D(b1) C(SELECT 1) Z(I)
       > b: D(b1) C(SELECT 1) Z(I)
      )",
       [](Rig& rig) { rig.settings.server_check_query = "check"; }},
      {"a server that fails its check is no more, and nobody notices", R"(
       wait 31
       a: Q(select 1)
       > 1: Q(check)
       1: E(57P01,no) Z(I)
       > 1: X
       > 1! closed
       > 2! connect
       2! up
       > 2: Q(select 1)
      )",
       [](Rig& rig) { rig.settings.server_check_query = "check"; }},
      {"a server that does not answer its check", R"(
       wait 31
       a: Q(select 1)
       > 1: Q(check)
       tick 10
       > a: N(No server connection available in postgres backend, client being queued)
       tick 6
       > 1: X
       > 1! closed
       > 2! connect
       2! up
       > 2: Q(select 1)
      )",
       [](Rig& rig) { rig.settings.server_check_query = "check"; }},
      {"lifetime", R"(
       a: Q(begin)
       > 1: Q(begin)
       1: C(BEGIN) Z(T)
       > a: C(BEGIN) Z(T)
       tick 101
       a: Q(commit)
       > 1: Q(commit)
       1: C(COMMIT) Z(I)
       > a: C(COMMIT) Z(I)
       tick 1
       > 1: X
       > 1! closed
       a: Q(select 1)
       > 2! connect
      )",
       [](Rig& rig) { rig.settings.server_lifetime = 100s; }},
      {"idle too long", R"(
       tick 500
       tick 101
       > 1: X
       > 1! closed
      )"},
      {"some are kept", R"(
       tick 1
       > 2! connect
       2! up
       tick 601
      )",
       [](Rig& rig) { rig.settings.default_pool_size = 2; rig.settings.min_pool_size = 2; }},
      {"the reserve, for those who have waited", R"(
       a: Q(begin)
       > 1: Q(begin)
       b: Q(select 2)
       tick 4
       tick 2
       > b: N(No server connection available in postgres backend, client being queued)
       > 2! connect
       2! up
       > 2: Q(select 2)
      )",
       [](Rig& rig) { rig.settings.reserve_pool_size = 1; }},
      {"waiting: a notice, and the end", R"(
       a: Q(begin)
       > 1: Q(begin)
       b: Q(select 2)
       tick 6
       > b: N(No server connection available in postgres backend, client being queued)
       tick 6
       tick 109
       > b: F(08P01,query_wait_timeout)
       > b! closed
       1: C(BEGIN) Z(T)
       > a: C(BEGIN) Z(T)
      )"},
      {"idle in its transaction counts from the last answer", R"(
       a: Q(begin)
       > 1: Q(begin)
       wait 9
       1: C(BEGIN) Z(T)
       > a: C(BEGIN) Z(T)
       tick 9
       a: Q(select 1)
       > 1: Q(select 1)
       tick 11
       1: D(a1) C(SELECT 1) Z(T)
       > a: D(a1) C(SELECT 1) Z(T)
       tick 11
       > 1: X
       > a: F(08P01,idle transaction timeout)
       > a! closed
       > 1! closed
      )",
       [](Rig& rig) { rig.settings.idle_transaction_timeout = 10s; }},
      {"a query that takes too long", R"(
       a: Q(select 1)
       > 1: Q(select 1)
       tick 9
       1: D(a1)
       > a: D(a1)
       tick 2
       > 1: X
       > a: F(08P01,query timeout)
       > a! closed
       > 1! closed
      )",
       [](Rig& rig) { rig.settings.query_timeout = 10s; }},
      {"a transaction that takes too long", R"(
       a: Q(begin)
       > 1: Q(begin)
       1: C(BEGIN) Z(T)
       > a: C(BEGIN) Z(T)
       tick 6
       a: Q(select 1)
       > 1: Q(select 1)
       1: D(a1) C(SELECT 1) Z(T)
       > a: D(a1) C(SELECT 1) Z(T)
       tick 5
       > 1: X
       > a: F(08P01,transaction timeout)
       > a! closed
       > 1! closed
      )",
       [](Rig& rig) { rig.settings.transaction_timeout = 10s; }},
      {"a client that says nothing", R"(
       wait 5
       a: Q(select 1)
       > 1: Q(select 1)
       1: D(a1) C(SELECT 1) Z(I)
       > a: D(a1) C(SELECT 1) Z(I)
       tick 6
       > b: F(08P01,client_idle_timeout)
       > b! closed
       tick 5
       > a: F(08P01,client_idle_timeout)
       > a! closed
      )",
       [](Rig& rig) { rig.settings.client_idle_timeout = 10s; }},
      {"PostgreSQL refuses: everybody who waits is told, and those who come soon", R"(
       a! in
       > a: R
       > 1! connect
       b! in
       > b: R
       1! connected
       1: F(28P01,wrong password)
       > a: F(28P01,wrong password)
       > b: F(28P01,wrong password)
       > 1! closed
       > a! closed
       > b! closed
       c! in
       > c: R F(08P01,server login has been failing, cached error: wrong password (server_login_retry))
       > c! closed
       wait 16
       d! in
       > d: R
       > 2! connect
      )", [](Rig&) {}, false},
      {"PostgreSQL is starting: nobody is turned away", R"(
       a! in
       > a: R
       > 1! connect
       1! connected
       1: F(57P03,starting up)
       > 1! closed
       tick 1
       tick 15
       > 2! connect
       2! up
       > a: S(client_encoding,UTF8) S(DateStyle,ISO) S(TimeZone,UTC) S(standard_conforming_strings,on) S(application_name,) S(server_version,15) K Z(I)
      )", [](Rig&) {}, false},
      {"the server is lost at login", R"(
       a! in
       > a: R
       > 1! connect
       1! connected
       1! lost
       > 1! closed
       tick 16
       > 2! connect
       2! up
       > a: S(client_encoding,UTF8) S(DateStyle,ISO) S(TimeZone,UTC) S(standard_conforming_strings,on) S(application_name,) S(server_version,15) K Z(I)
      )", [](Rig&) {}, false},
      {"parameters follow the client", R"(
       a: Q(set)
       > 1: Q(set)
       1: S(TimeZone,CET) S(application_name,it's) C(SET) Z(I)
       > a: S(TimeZone,CET) S(application_name,it's) C(SET) Z(I)
       b: Q(select 2)
       > 1: Q(SET TimeZone=E'UTC';SET application_name=E'';) Q(select 2)
       1: S(TimeZone,UTC) S(application_name,) C(SET) C(SET) Z(I)
       1: D(b1) C(SELECT 1) Z(I)
       > b: D(b1) C(SELECT 1) Z(I)
       a: Q(select 1)
       > 1: Q(SET TimeZone=E'CET';SET application_name=E'it''s';) Q(select 1)
       1: S(TimeZone,CET) S(application_name,it's) C(SET) C(SET) Z(I)
       1: D(a1) C(SELECT 1) Z(I)
       > a: D(a1) C(SELECT 1) Z(I)
       a: Q(select 1)
       > 1: Q(select 1)
      )"},
      {"a wish that the server spells in its own way", R"(
       c! in TimeZone=utc datestyle=iso
       c: Q(select 1)
       > 1: Q(SET DateStyle=E'iso';SET TimeZone=E'utc';)
       1: S(DateStyle,ISO) S(TimeZone,UTC) C(SET) C(SET) Z(I)
       > 1: Q(select 1)
       1: D(c1) C(SELECT 1) Z(I)
       > c: D(c1) C(SELECT 1) Z(I)
       c: Q(select 1)
       > 1: Q(select 1)
      )"},
      {"a wish that the server refuses", R"(
       c! in TimeZone=nowhere
       c: Q(select 1)
       > 1: Q(SET TimeZone=E'nowhere';)
       1: E(22023,invalid) Z(I)
       > 1: X
       > c: F(22023,invalid server parameter: invalid)
       > c! closed
       > 1! closed
       b: Q(select 2)
       > 2! connect
      )"},
      {"what no server reports is not set", R"(
       c! in client_encoding=LATIN1 unknown=x
       > c: R F(08P01,unsupported startup parameter: unknown)
       > c! closed
      )", [](Rig& rig) { rig.settings.session_tracking = Tracking::off; }},
      {"the connect query", R"(
       a! in
       > a: R
       > 1! connect
       a: Q(select 1)
       1! up
       > 1: Q(hello)
       1: C(X) Z(I)
       > 1: ask(settings)
       1: own(enable_seqscan,off) C(SELECT 1) Z(I)
       > 1: Q(select 1)
       > a: S(client_encoding,UTF8) S(DateStyle,ISO) S(TimeZone,UTC) S(standard_conforming_strings,on) S(application_name,) S(server_version,15) K Z(I)
      )",
       [](Rig& rig) { rig.directory.databases["db"].connect_query = "hello"; }, false},
      {"each new server is verified", R"(
       a! in
       > a: R
       > 1! connect
       a: Q(select 1)
       1! up
       > 1: Q(verify)
       1: D(wrong) C(SELECT 1) Z(I)
       > 1: X
       > 1! closed
       tick 16
       > 2! connect
       2! up
       > 2: Q(verify)
       2: D(right) C(SELECT 1) Z(I)
       > 2: Q(select 1)
       > a: S(client_encoding,UTF8) S(DateStyle,ISO) S(TimeZone,UTC) S(standard_conforming_strings,on) S(application_name,) S(server_version,15) K Z(I)
       2: D(a1) C(SELECT 1) Z(I)
       > a: D(a1) C(SELECT 1) Z(I)
      )",
       [](Rig& rig) { rig.directory.verify = "verify"; }, false},
      {"a server that is being promoted is asked again, and no other one is opened meanwhile", R"(
       a! in
       > a: R
       > 1! connect
       a: Q(select 1)
       1! up
       > 1: Q(verify)
       1: D(standby) C(SELECT 1) Z(I)
       > 1: Q(verify FROM pg_catalog.pg_sleep(0.003))
       b! in
       > b: R
       1: D(gated) C(SELECT 1) Z(I)
       > 1: Q(verify FROM pg_catalog.pg_sleep(0.003))
       b! gone
       > b! closed
       1: S(server_version,16) D(right) C(SELECT 1) Z(I)
       > 1: Q(select 1)
       > a: S(client_encoding,UTF8) S(DateStyle,ISO) S(TimeZone,UTC) S(standard_conforming_strings,on) S(application_name,) S(server_version,16) K Z(I)
      )",
       [](Rig& rig) { rig.directory.verify = "verify"; }, false},
      {"one whose promotion does not end is given up", R"(
       a! in
       > a: R
       > 1! connect
       1! up
       > 1: Q(verify)
       wait 3
       1: D(standby) C(SELECT 1) Z(I)
       > 1: X
       > 1! closed
      )",
       [](Rig& rig) { rig.directory.verify = "verify"; }, false},
      {"a server that does not answer when it is verified", R"(
       a! in
       > a: R
       > 1! connect
       1! up
       > 1: Q(verify)
       tick 16
       > 1: X
       > 1! closed
      )",
       [](Rig& rig) { rig.directory.verify = "verify"; }, false},
      {"another pool's idle server makes room", R"(
       c! in database=db2
       > 1: X
       > c: R
       > 1! closed
       > 2! connect
       2! up
       > c: S(client_encoding,UTF8) S(DateStyle,ISO) S(TimeZone,UTC) S(standard_conforming_strings,on) S(application_name,) S(server_version,15) K Z(I)
       c: Q(select 3)
       > 2: Q(select 3)
       a: Q(select 1)
       2: D(c1) C(SELECT 1) Z(I)
       > c: D(c1) C(SELECT 1) Z(I)
       tick 1
       > 2: X
       > 2! closed
       > 3! connect
      )",
       [](Rig& rig) { rig.ledger.most = 1; rig.directory.databases["db2"].name = "db2"; }},
      {"too many clients", R"(
       a! in
       > a: R
       > 1! connect
       1! up
       > a: S(client_encoding,UTF8) S(DateStyle,ISO) S(TimeZone,UTC) S(standard_conforming_strings,on) S(application_name,) S(server_version,15) K Z(I)
       b! in
       > b: F(08P01,no more connections allowed (max_client_conn))
       > b! closed
       a! gone
       > a! closed
       b! in
      )",
       [](Rig& rig) { rig.directory.most = 1; }, false},
      {"reset in transaction mode", R"(
       a: Q(select 1)
       > 1: Q(select 1)
       b: Q(select 2)
       1: D(a1) C(SELECT 1) Z(I)
       > 1: Q(DISCARD ALL)
       > a: D(a1) C(SELECT 1) Z(I)
       1: C(DISCARD ALL) Z(I)
       > 1: Q(select 2)
      )",
       [](Rig& rig) { rig.settings.server_reset_query_always = true; }},
      {"no leader: clients wait", R"(
       route closed
       a: Q(select 1)
       b: Q(select 2)
       route open 1
       > 1: Q(select 1)
       1: D(a1) C(SELECT 1) Z(I)
       > 1: Q(select 2)
       > a: D(a1) C(SELECT 1) Z(I)
      )",
       [](Rig& rig) { rig.directory.databases["db"].route = Route::primary; rig.core().set_route(Route::primary, {.open = true, .term = rig.host.term = 1, .fresh_until = 0, .why = {}}); }},
      {"the view is too old when the server has its client's parameters: nothing of the client's leaves", R"(
       c! in TimeZone=CET
       c: Q(select 3)
       > 1: Q(SET TimeZone=E'CET';)
       b: Q(select 2)
       route closed
       1: S(TimeZone,CET) C(SET) Z(I)
       route open 1
       > 1: Q(select 3)
       1: D(c1) C(SELECT 1) Z(I)
       > 1: Q(SET TimeZone=E'UTC';) Q(select 2)
       > c: D(c1) C(SELECT 1) Z(I)
       1: S(TimeZone,UTC) C(SET) Z(I)
       1: D(b1) C(SELECT 1) Z(I)
       > b: D(b1) C(SELECT 1) Z(I)
      )",
       [](Rig& rig) { rig.directory.databases["db"].route = Route::primary; rig.core().set_route(Route::primary, {.open = true, .term = rig.host.term = 1, .fresh_until = 0, .why = {}}); }},
      {"a new leader: what belongs to the old one is closed", R"(
       a: Q(begin)
       > 1: Q(begin)
       1: C(BEGIN) Z(T)
       > a: C(BEGIN) Z(T)
       b: Q(select 2)
       > 2! connect
       2! up
       > 2: Q(select 2)
       2: D(b1) C(SELECT 1) Z(I)
       > b: D(b1) C(SELECT 1) Z(I)
       c! in
       route closed
       c: Q(select 3)
       route open 2
       > 1: X
       > 2: X
       > a: F(08006,server connection lost: the transaction was rolled back)
       > 2! closed
       > 1! closed
       > a! closed
       > 3! connect
       3! up
       > 3: Q(select 3)
       3: D(c1) C(SELECT 1) Z(I)
       > c: D(c1) C(SELECT 1) Z(I)
      )",
       [](Rig& rig) { rig.directory.databases["db"].route = Route::primary; rig.core().set_route(Route::primary, {.open = true, .term = rig.host.term = 1, .fresh_until = 0, .why = {}}); rig.settings.default_pool_size = 2; }},
      {"a new leader while somebody commits", R"(
       a: Q(insert)
       > 1: Q(insert)
       route open 2
       > 1: X
       > a: F(08007,server connection lost: whether the transaction was committed is not known)
       > 1! closed
       > a! closed
      )",
       [](Rig& rig) { rig.directory.databases["db"].route = Route::primary; rig.core().set_route(Route::primary, {.open = true, .term = rig.host.term = 1, .fresh_until = 0, .why = {}}); }},
      {"a primary that turns out to be read-only", R"(
       a: Q(insert)
       > 1: Q(insert)
       b: Q(select 2)
       1: E(25006,read-only) Z(I)
       > 1: X
       > a: E(25006,read-only) Z(I)
       > 1! closed
       > 2! connect
       2! up
       > 2: Q(select 2)
      )",
       [](Rig& rig) { rig.directory.databases["db"].route = Route::primary; rig.core().set_route(Route::primary, {.open = true, .term = rig.host.term = 1, .fresh_until = 0, .why = {}}); }},
  };
  for (const ScriptRow& row : rows) expect_script(row);
}

// What the log says of servers that are not in yet.

// A client of a cluster's primary waits, and each attempt to connect for it fails in a moment.
struct PoolArrivals : ::testing::Test {
  Rig rig;

  PoolArrivals() {
    rig.directory.databases["db"].route = Route::primary;
    rig.run("route open 1\na! in");
  }
  // As the leader watch does it: the pool is told of its route again, and tries.
  void fail_for(int milliseconds, const std::function<void(Server&)>& fail) {
    for (int i = 0; i < milliseconds; i += 25) {
      fail(*rig.server(std::to_string(rig.host.servers)));
      rig.step("wait 0.025");
      rig.step("route open " + std::to_string(rig.host.term));
      rig.core().tidy();
    }
  }
  void refuse_for(int milliseconds, std::string_view why) {
    fail_for(milliseconds, [&](Server& server) { rig.core().server_lost(server, why); });
  }
  std::vector<std::string> logged() { return std::exchange(rig.host.logged, {}); }
};

// A leader whose host did not resolve gave three lines every 25 ms.
TEST_F(PoolArrivals, each_reason_is_said_once_while_the_attempts_go_on) {
  using Lines = std::vector<std::string>;
  logged();
  const int before = rig.host.servers;
  refuse_for(1000, "connect failed: Connection refused");
  EXPECT_EQ(logged(), (Lines{"connect failed: Connection refused", "closing because: connect failed: Connection refused"}));
  EXPECT_EQ(rig.host.servers, before + 40) << "it tries as often as before";

  refuse_for(1000, "connect failed: No route to host");
  EXPECT_EQ(logged(), (Lines{"connect failed: No route to host", "closing because: connect failed: No route to host"}));

  refuse_for(6000, "connect failed: Connection refused");
  EXPECT_EQ(logged().size(), 2u) << "again five seconds after the first time";

  rig.run("route open 2");
  logged();
  refuse_for(100, "connect failed: Connection refused");
  EXPECT_EQ(logged().size(), 2u) << "this is another leader";
}

TEST_F(PoolArrivals, a_login_that_fails_again_and_again_is_said_once) {
  logged();
  fail_for(1000, [&](Server& server) {
    const std::string name = FakeHost::of(server).name;
    rig.step(name + "! connected");
    rig.step(name + ": F(57P03,the database system is starting up)");
  });
  EXPECT_EQ(logged(), (std::vector<std::string>{"server login failed: FATAL the database system is starting up",
                                                "closing because: the database system is starting up"}));
}

// Each ordinary failover left a warning that sent people to their pg_hba.conf.
TEST_F(PoolArrivals, a_closed_gate_is_a_warning_only_when_it_lasts) {
  const auto reject = [&](Server& server) {
    const std::string name = FakeHost::of(server).name;
    rig.step(name + "! connected");
    rig.step(name + ": F(28000,pg_hba.conf rejects connection)");
  };
  logged();
  fail_for(4000, reject);
  EXPECT_EQ(logged(), std::vector<std::string>{"closing because: the server does not accept clients yet"});
  fail_for(2000, reject);
  EXPECT_EQ(logged().at(0), "server login failed: FATAL pg_hba.conf rejects connection");
}

// A login that pg_hba.conf refused waited for client_login_timeout, and then read "server down".
TEST_F(PoolArrivals, a_rejection_is_passed_on_when_the_leader_admits_clients) {
  const auto reject = [&](Server& server) {
    const std::string name = FakeHost::of(server).name;
    rig.step(name + "! connected");
    rig.step(name + ": F(28000,pg_hba.conf rejects connection)");
  };
  const auto waits = [&] { return rig.core().pools().front()->clients != 0; };
  fail_for(10000, reject);
  rig.directory.leader_admits = true;
  fail_for(1900, reject);
  EXPECT_TRUE(waits()) << "the member key can be outdated";
  for (int attempts = 0; attempts < 10 && waits(); ++attempts) fail_for(25, reject);
  EXPECT_FALSE(waits());
}

// Who waits for the server finds in the log where it is, whatever was left out before.
TEST_F(PoolArrivals, a_server_that_gets_in_is_said) {
  refuse_for(500, "connect failed: Connection refused");
  logged();
  Server& server = *rig.server(std::to_string(rig.host.servers));
  rig.core().log_attempt(server, LogLevel::info, "new connection to server");
  EXPECT_TRUE(logged().empty());
  rig.step(std::to_string(rig.host.servers) + "! up");
  EXPECT_EQ(logged(), std::vector<std::string>{"new connection to server"});
}

// The attempts are seconds apart there, and people's scripts count these lines.
TEST(PoolArrivalsOfOneServer, every_attempt_is_said) {
  Rig rig;
  rig.settings.server_login_retry = 1s;
  rig.run("a! in");
  rig.host.logged.clear();
  for (int i = 0; i < 3; ++i) {
    rig.core().server_lost(*rig.server(std::to_string(rig.host.servers)), "connect failed: Connection refused");
    rig.run("tick 1.1");
  }
  EXPECT_EQ(rig.host.logged.size(), 6u);
}

// A client that had got the error of a killed node came back, was lent another idle server of that node, and failed again.
TEST(PoolLosses, the_other_servers_are_checked_first) {
  for (const char* end : {"1! lost", "1: F(57P01,terminating connection)"}) {
    Rig rig;
    rig.settings.default_pool_size = 2;
    rig.settings.server_check_query = "check";
    rig.directory.databases["db"].route = Route::primary;
    rig.run("a! in\n1! up\nb! in\na: Q(one)\nb: Q(two)\n2! up\n2: C(x) Z(I)");
    rig.run(end);
    EXPECT_EQ(rig.run("b: Q(three)"), "b: Q(three)\n> 2: Q(check)\n");
    EXPECT_EQ(rig.run("2: C(x) Z(I)"), "2: C(x) Z(I)\n> 2: Q(three)\n");
    rig.run("2: C(x) Z(I)");
    EXPECT_EQ(rig.run("b: Q(four)"), "b: Q(four)\n> 2: Q(four)\n");
    rig.end();
  }
}

}  // namespace
}  // namespace pgdba::pool::testing
