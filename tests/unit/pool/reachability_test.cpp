// A pooler that was cut off from the primary kept its clients, although other poolers worked.
#include "pool/servers/reachability.h"

#include <gtest/gtest.h>

#include <functional>
#include <vector>

#include "pool/servers/cluster_state.h"
#include "unit/pool/rig.h"

namespace pgdba::pool::testing {
namespace {

using Observation = Reachability::Observation;

// One round per second. Unless `change` says otherwise, the leader is alive and its port does not respond.
struct ProbeRounds {
  using Change = std::function<void(Observation&)>;

  // Returns the number of rounds until the primary is unreachable; 0: it never is.
  int until_unreachable(const Change& change = [](Observation&) {}, int most = 100) {
    for (int round = 1; round <= most; ++round) {
      Observation seen{.began = now, .ended = now + 1'000'000, .leader = LeaderStatus::known, .leadership = 1};
      seen.leader_active_at = now = seen.ended;
      seen.ttl = 30s;
      change(seen);
      reachability.observe(seen);
      if (reachability.unreachable()) return round;
    }
    return 0;
  }

  Reachability reachability;
  TimePoint now = 1'000'000'000;
};

TEST(PoolReachability, the_primary_is_unreachable_after_ten_seconds) {
  EXPECT_EQ(ProbeRounds().until_unreachable(), 10);
  EXPECT_EQ(ProbeRounds().until_unreachable([](Observation& seen) { seen.leader = LeaderStatus::unknown; }), 10);
}

TEST(PoolReachability, an_exception_ends_the_state_and_restarts_the_count) {
  const ProbeRounds::Change exceptions[] = {[](Observation& seen) { seen.port_open = true; },
                                            [](Observation& seen) { seen.exempt = true; },
                                            [](Observation& seen) { seen.leader = LeaderStatus::none; }};
  for (const auto& exception : exceptions) {
    ProbeRounds rounds;
    EXPECT_EQ(rounds.until_unreachable(), 10);
    EXPECT_EQ(rounds.until_unreachable(exception), 0);
    EXPECT_EQ(rounds.until_unreachable(), 10);
  }
}

TEST(PoolReachability, an_established_connection_counts_while_it_is_acknowledged) {
  ProbeRounds rounds;
  EXPECT_EQ(rounds.until_unreachable([](Observation& seen) { seen.acknowledged_at = seen.ended; }), 0);
  EXPECT_EQ(rounds.until_unreachable(), 10);
}

TEST(PoolReachability, a_dead_leader_loses_its_lock_first) {
  ProbeRounds rounds;
  const TimePoint died_at = rounds.now;
  EXPECT_EQ(rounds.until_unreachable([&](Observation& seen) { seen.leader_active_at = died_at + 1'000'000; }), 35);
}

TEST(PoolReachability, a_new_leader_restarts_the_count_but_does_not_end_the_state) {
  ProbeRounds rounds;
  EXPECT_EQ(rounds.until_unreachable([](Observation&) {}, 9), 0);
  EXPECT_EQ(rounds.until_unreachable([](Observation& seen) { seen.leadership = 2; }), 10);
  EXPECT_EQ(rounds.until_unreachable([](Observation& seen) { seen.leadership = 3; }), 1);
}

TEST(PoolReachability, time_in_which_the_process_was_suspended_does_not_count) {
  ProbeRounds rounds;
  EXPECT_EQ(rounds.until_unreachable([](Observation&) {}, 2), 0);
  rounds.now += 60'000'000;
  EXPECT_EQ(rounds.until_unreachable(), 11);
}

TEST(PoolReachability, without_etcd_clients_wait_if_the_agents_know_of_no_primary) {
  const AgentReply demoted{.last_leader = true, .responded = true}, silent_leader{.last_leader = true};
  const AgentReply replica{.responded = true}, successor{.responded = true, .leads = true}, silent{};
  const auto status = [](const std::vector<AgentReply>& replies) { return leader_status_from(replies); };
  EXPECT_EQ(status({demoted}), LeaderStatus::none);
  EXPECT_EQ(status({demoted, replica, silent}), LeaderStatus::none);
  EXPECT_EQ(status({silent_leader, replica, replica}), LeaderStatus::unknown);
  EXPECT_EQ(status({demoted, silent, silent}), LeaderStatus::unknown);
  EXPECT_EQ(status({demoted, replica, successor}), LeaderStatus::unknown);
  EXPECT_EQ(status({}), LeaderStatus::unknown);
}

TEST(PoolReachability, processes_of_one_host_are_one_pooler) {
  for (const char* name : {"db-1-6432", "db-1-pid-77", "db-1-6432@10.0.0.1"})
    EXPECT_TRUE(on_same_host("db-1-6432", name)) << name;
  for (const char* name : {"db-2-6432", "db-6432", "db-10-pid-77"})
    EXPECT_FALSE(on_same_host("db-1-6432", name)) << name;
}

TEST(PoolReachability, a_switchover_or_an_upgrade_holds_clients_at_once) {
  const ClusterState cut_off{.known = true, .leader_reachable = true, .any_member = true, .unreachable = true};
  EXPECT_TRUE(primary_route(cut_off, {}).unreachable);
  EXPECT_FALSE(primary_route(cut_off, {}).open);
  EXPECT_TRUE(reader_route(cut_off).open);
  ClusterState switching = cut_off, upgrading = cut_off;
  switching.switching = true;
  upgrading.upgrade_until = 1;
  EXPECT_FALSE(primary_route(switching, {}).unreachable);
  EXPECT_FALSE(primary_route(upgrading, {}).unreachable);
}

void follow_primary(Rig& rig) {
  rig.directory.databases["db"].route = Route::primary;
}

TEST(PoolRefusal, clients_receive_what_is_certain) {
  const ScriptRow rows[] = {
      {"a commit in doubt, and a waiting client", R"(
       a: Q(insert)
       > 1: Q(insert)
       b: Q(insert)
       route unreachable
       tick 0.3
       > 1: X
       > a: F(08007,server connection lost: whether the transaction was committed is not known)
       > b: F(08006,this pooler cannot reach the primary: connect to another pooler)
       > b! closed
       > 1! closed
       > a! closed
      )",
       follow_primary},
      {"an open transaction, and an idle client that outlasts the state", R"(
       a: Q(begin)
       > 1: Q(begin)
       1: C(BEGIN) Z(T)
       > a: C(BEGIN) Z(T)
       route unreachable
       tick 0.3
       > 1: X
       > a: F(08006,server connection lost: the transaction was rolled back)
       > 1! closed
       > a! closed
       c! start
       > c: F(57P03,this pooler cannot reach the primary: connect to another pooler)
       > c! closed
       route open
       b: Q(select 1)
       > 2! connect
      )",
       follow_primary},
  };
  for (const ScriptRow& row : rows) expect_script(row);
}

TEST(PoolRefusal, a_login_in_progress_is_refused_before_it_is_authenticated) {
  Rig rig;
  follow_primary(rig);
  rig.directory.pending = true;
  rig.run("a! start\nb! start\nroute unreachable");
  rig.core().secret_found(*rig.client("a"), Secret("pw"));
  EXPECT_EQ(rig.outputs(),
            "> a: F(57P03,this pooler cannot reach the primary: connect to another pooler)\n> a! closed\n");
  EXPECT_EQ(rig.run("tick 0.3"),
            "tick 0.3\n> b: F(57P03,this pooler cannot reach the primary: connect to another pooler)\n> b! closed\n");
  rig.end();
}

TEST(PoolRefusal, clients_of_a_paused_database_wait_until_resume) {
  for (const char* database : {"", "db"}) {
    Rig rig;
    follow_primary(rig);
    rig.run("a! in\n1! up");
    rig.core().pause(database);
    rig.run("a: Q(select 1)\nroute unreachable\nb! in\ntick 0.3");
    EXPECT_TRUE(rig.client("a") != nullptr && rig.client("b") != nullptr);
    rig.core().resume(database);
    rig.run("tick 0.3");
    EXPECT_EQ(rig.client("a"), nullptr);
    rig.end();
  }
}

TEST(PoolRefusal, other_entries_are_not_affected) {
  for (const Route route : {Route::fixed, Route::replica, Route::any}) {
    Rig rig;
    rig.directory.databases["db"].route = route;
    rig.run("route unreachable\na! in\n1! up\na: Q(select 1)\ntick 0.3");
    ASSERT_NE(rig.client("a"), nullptr);
    EXPECT_EQ(rig.client("a")->server, rig.server("1"));
    rig.end();
  }
}

}  // namespace
}  // namespace pgdba::pool::testing
