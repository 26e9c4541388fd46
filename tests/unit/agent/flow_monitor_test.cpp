#include "agent/flow_monitor.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <functional>
#include <map>
#include <string>

namespace pgdba::agent {
namespace {

using Stalls = std::map<std::string, int64_t>;

// Member "b" streams from "a" and has all of its WAL.
struct Flow : ::testing::Test {
  FlowMonitor monitor{"b"};
  model::ClusterView cluster;
  model::PgAnswers answers;
  model::PgConfig loaded;
  uint64_t incarnation = 1;

  Flow() {
    for (const char* name : {"a", "c"}) {
      member(name).state = model::PgState::running;
      member(name).role = model::Role::replica;
    }
    member("a").xlog_location = answers.flush_lsn = Lsn{1000};
    answers.asked_at = BootTime{1h};
    answers.receiver_pid = 7;
    loaded.upstream = model::PgConfig::Upstream::member;
    loaded.upstream_member = "a";
    loaded.gate_closed = false;
  }
  model::Member& member(const std::string& name) { return cluster.members[name].value; }

  void become_primary(model::SyncMode mode) {
    answers.in_recovery = false;
    loaded.upstream = model::PgConfig::Upstream::none;
    cluster.config.emplace().value.synchronous_mode = mode;
  }
  void connect(const std::string& name, uint64_t flushed, const std::string& sync_state = "async") {
    model::ReplicationRow& row = answers.replication.emplace_back();
    row.application_name = name;
    row.state = "streaming";
    row.sync_state = sync_state;
    row.flush = Lsn{flushed};
  }

  // One reading per second; `before` changes the server before each.
  wire::DataFlow read(int count, const std::function<void()>& before = [] {}) {
    for (int i = 0; i < count; ++i) {
      before();
      answers.asked_at += 1s;
      model::LocalPg pg;
      pg.incarnation = incarnation;
      pg.answers = answers;
      pg.loaded = loaded;
      monitor.note(pg, &cluster);
    }
    return monitor.flow().value_or(wire::DataFlow{});
  }
  std::string metric(const std::string& name) const {
    for (const wire::OwnMetric& one : monitor.metrics()) {
      if (one.name == name) return one.value;
    }
    return "absent";
  }
};

TEST_F(Flow, the_replay_lag_is_the_age_of_the_oldest_wal_that_is_not_replayed) {
  answers.replay_lsn = Lsn{900};
  EXPECT_EQ(read(5).replay_lag_ms, std::nullopt) << "the age of WAL from before the first reading is unknown";
  answers.replay_lsn = Lsn{1000};
  EXPECT_EQ(read(60).replay_lag_ms, 0);
  const auto receive = [&] { answers.flush_lsn.bytes += 10; };
  EXPECT_EQ(read(6, receive).replay_lag_ms, 5'000);
  answers.replay_lsn = Lsn{1030};
  EXPECT_EQ(read(1).replay_lag_ms, 3'000);
  EXPECT_EQ(read(10'000, receive).replay_lag_ms, 10'003'000);
}

TEST_F(Flow, idle_time_does_not_count_towards_a_stall) {
  EXPECT_EQ(read(60).stalled_ms, Stalls{});
  member("a").xlog_location = Lsn{2000};
  EXPECT_EQ(read(10).stalled_ms, Stalls{});
  EXPECT_EQ(read(1).stalled_ms, (Stalls{{"b", 10'000}}));
  EXPECT_EQ(metric("pgdba_replica_stalled_seconds"), "10.000");
  answers.flush_lsn = Lsn{1001};
  EXPECT_EQ(read(1).stalled_ms, Stalls{});
  EXPECT_EQ(metric("pgdba_replica_stalled_seconds"), "0.000");
}

TEST_F(Flow, a_replica_that_catches_up_slowly_without_replaying_is_not_stalled) {
  member("a").xlog_location = Lsn{1'000'000};
  answers.replay_paused = true;
  EXPECT_EQ(read(60, [&] { ++answers.flush_lsn.bytes; }).stalled_ms, Stalls{});
}

TEST_F(Flow, a_stall_outlasts_a_reconnection) {
  member("a").xlog_location = Lsn{2000};
  read(15);
  answers.receiver_pid = 0;
  answers.flush_lsn = Lsn{990};
  read(5);
  answers.receiver_pid = 8;
  answers.flush_lsn = Lsn{1000};
  EXPECT_EQ(read(1).stalled_ms, (Stalls{{"b", 20'000}}));
}

TEST_F(Flow, replaying_local_or_archived_wal_is_not_a_stall) {
  member("a").xlog_location = Lsn{2000};
  read(5);
  answers.receiver_pid = 0;
  answers.flush_lsn = Lsn{1500};
  EXPECT_EQ(read(60).stalled_ms, Stalls{});
  loaded.upstream = model::PgConfig::Upstream::archive;
  answers.starved = true;
  EXPECT_EQ(read(60).stalled_ms, Stalls{}) << "nostream: the archive is always behind";
}

TEST_F(Flow, a_cascaded_replica_is_compared_with_its_relay) {
  member("a").xlog_location = Lsn{2000};
  member("c").xlog_location = Lsn{1000};
  loaded.upstream_member = "c";
  EXPECT_EQ(read(60).stalled_ms, Stalls{});
}

TEST_F(Flow, a_standby_leader_is_compared_with_the_position_that_the_remote_primary_sent) {
  loaded.upstream = model::PgConfig::Upstream::remote;
  loaded.upstream_member = model::kRemotePrimary;
  member("a").xlog_location = Lsn{2000};
  EXPECT_EQ(read(60).stalled_ms, Stalls{});
  answers.upstream_end_lsn = Lsn{2000};
  EXPECT_EQ(read(11).stalled_ms, (Stalls{{"b", 10'000}}));
}

TEST_F(Flow, a_new_source_term_or_postmaster_starts_a_new_measurement) {
  member("a").xlog_location = member("c").xlog_location = Lsn{2000};
  read(9);
  loaded.upstream_member = "c";
  EXPECT_EQ(read(9).stalled_ms, Stalls{});
  cluster.term.emplace().value.term = 2;
  EXPECT_EQ(read(9).stalled_ms, Stalls{});
  ++incarnation;
  answers.flush_lsn = Lsn{1};
  EXPECT_EQ(read(60, [&] { ++answers.flush_lsn.bytes; }).stalled_ms, Stalls{});
}

TEST_F(Flow, nothing_is_reported_without_a_reading) {
  read(1);
  monitor.note(model::LocalPg{}, &cluster);
  EXPECT_FALSE(monitor.flow().has_value());
  EXPECT_TRUE(monitor.metrics().empty());
}

TEST_F(Flow, a_source_reports_only_running_members_by_their_most_advanced_connection) {
  become_primary(model::SyncMode::off);
  member("cloning").state = model::PgState::creating_replica;
  for (const char* name : {"a", "c", "cloning", "barman"}) connect(name, 500);
  connect("c", 1000);
  EXPECT_EQ(read(11).stalled_ms, (Stalls{{"a", 10'000}}));
}

TEST_F(Flow, only_the_wait_of_one_commit_adds_up) {
  become_primary(model::SyncMode::quorum);
  int xid = 0;
  EXPECT_EQ(read(60, [&] { answers.commits_awaiting_standby = {std::to_string(++xid)}; }).standby_wait_ms, 0);
  EXPECT_EQ(read(5).standby_wait_ms, 5000);
  EXPECT_EQ(metric("pgdba_commit_wait_seconds"), "5.000");
  answers.commits_awaiting_standby.clear();
  EXPECT_EQ(read(1).standby_wait_ms, 0);
}

TEST_F(Flow, a_busy_disk_differs_from_one_that_hangs) {
  become_primary(model::SyncMode::off);
  answers.sessions_await_wal_write = true;
  EXPECT_EQ(read(60, [&] { ++answers.flush_lsn.bytes; }).disk_wait_ms, 0);
  EXPECT_EQ(read(5).disk_wait_ms, 5000);
}

TEST_F(Flow, a_synchronous_standby_is_missed_only_in_synchronous_mode_while_clients_are_accepted) {
  become_primary(model::SyncMode::off);
  connect("a", 1000);
  EXPECT_EQ(read(9).no_sync_standby_ms, 0);
  become_primary(model::SyncMode::quorum);
  loaded.gate_closed = true;
  EXPECT_EQ(read(9).no_sync_standby_ms, 0);
  loaded.gate_closed = false;
  EXPECT_TRUE(read(7).commits_alone);
  EXPECT_EQ(metric("pgdba_no_sync_standby_seconds"), "6.000");
  member("a").tags.nosync = member("c").tags.nosync = true;
  read(1);
  EXPECT_EQ(metric("pgdba_no_sync_standby_seconds"), "0.000");
  cluster.sync.emplace().value.standbys = {"absent"};
  read(1);
  EXPECT_EQ(metric("pgdba_no_sync_standby_seconds"), "8.000");
  connect("c", 1000, "quorum");
  EXPECT_EQ(read(1).no_sync_standby_ms, 0);
}

}  // namespace
}  // namespace pgdba::agent
