// Settings with which a node did not come back: smaller than its primary's, than its slots or its prepared transactions
// need.
#include "pg/config/start_settings.h"

#include <gtest/gtest.h>

#include "base/postgres_versions.h"
#include "pg/sql/slots.h"
#include "unit/pg/node.h"

namespace pgdba::pg {
namespace {

using Parameters = std::map<std::string, std::string>;

ControlData control(Parameters settings) {
  ControlData out;
  out.settings = std::move(settings);
  return out;
}

TEST(StartSettings, AStandbyTakesTheGreaterOfConfiguredAndItsPrimarys) {
  const Parameters configured = {{"max_connections", "50"}, {"max_wal_senders", "20"}, {"work_mem", "4MB"}};
  const ControlData primary = control({{"max_connections", "100"},
                                       {"max_wal_senders", "10"},
                                       {"max_prepared_transactions", "5"},
                                       {"max_worker_processes", "8"}});
  StartSettings standby = start_settings(configured, primary, {}, false);
  EXPECT_EQ(standby.values,
            (Parameters{{"max_connections", "100"}, {"max_wal_senders", "20"}, {"max_prepared_transactions", "5"}}));
  EXPECT_EQ(standby.raised.size(), 2U);
  EXPECT_EQ(standby.arguments(), (std::vector<std::string>{"-c", "max_connections=100", "-c",
                                                           "max_prepared_transactions=5", "-c", "max_wal_senders=20"}));
  StartSettings leader = start_settings(configured, primary, {}, true);
  EXPECT_EQ(leader.values, (Parameters{{"max_connections", "50"}, {"max_wal_senders", "20"}}))
      << "a primary lowers it for all";
  EXPECT_TRUE(leader.raised.empty());
}

TEST(StartSettings, Version19HasOtherDefaultsAndNeedsNoLogicalWalLevel) {
  const Parameters configured = {{"wal_level", "replica"}};
  const StartFacts facts = {.logical_slot = true, .major = 19};
  EXPECT_EQ(start_settings(configured, control({{"max_locks_per_transaction", "100"}}), facts, false).values,
            configured);
}

TEST(StartSettings, WhatLiesInTheDataDirectoryCounts) {
  const Parameters configured = {
      {"max_prepared_transactions", "0"}, {"max_replication_slots", "4"}, {"wal_level", "replica"}};
  const ControlData before = control({{"max_prepared_transactions", "50"}, {"wal_level", "logical"}});
  StartFacts facts;
  EXPECT_EQ(start_settings(configured, before, facts, true).values, configured);
  facts = {.slots = 6, .logical_slot = true, .prepared_transactions = true};
  EXPECT_EQ(
      start_settings(configured, before, facts, true).values,
      (Parameters{{"max_prepared_transactions", "50"}, {"max_replication_slots", "6"}, {"wal_level", "logical"}}));
}

class StartSettingsLive : public testing::Test {
 protected:
  void set(Node& node, const std::string& name, const std::string& value) {
    node.inputs.parameters[name] = value;
    node.server->set_inputs(node.inputs);
    ASSERT_TRUE(node.apply(node.look().on_disk));
  }
  bool pending(Node& node, const std::string& name) {
    return node.until([&](const LocalPg& pg) { return pg.answers && pg.answers->pending_restart.contains(name); });
  }

  Scratch scratch_;
  net::Loop loop_;
  Node a_{loop_, scratch_.path, "a"};
  Node b_{loop_, scratch_.path, "b"};
};

// After `max_connections` was lowered and the standby restarted first it never started again, nor did any after a
// reboot.
TEST_F(StartSettingsLive, ALoweredSettingLeavesNoStandbyBehind) {
  for (Node* node : {&a_, &b_}) {
    node->inputs.parameters["max_connections"] = "60";
    node->inputs.parameters["wal_level"] = "logical";
    node->inputs.parameters["max_prepared_transactions"] = "3";
    node->server->set_inputs(node->inputs);
  }
  ASSERT_TRUE(a_.bootstrap());
  ASSERT_TRUE(a_.ok(a_.run(sync_slots(*a_.server, SlotWork({"b"}), a_.in(10s)))));
  ASSERT_TRUE(b_.clone_from(a_));
  ASSERT_TRUE(b_.streams_from(a_));
  for (Node* node : {&a_, &b_}) set(*node, "max_connections", "40");
  ASSERT_TRUE(b_.stop(Server::StopMode::fast));
  ASSERT_TRUE(b_.start(false));
  EXPECT_EQ(b_.ask("show max_connections"), "60");
  EXPECT_TRUE(pending(b_, "max_connections")) << "it is still to be restarted";

  // The primary restarts with the smaller value; with that the standby may, too.
  ASSERT_TRUE(a_.stop(Server::StopMode::fast));
  ASSERT_TRUE(a_.start(true));
  EXPECT_EQ(a_.ask("show max_connections"), "40");
  ASSERT_TRUE(b_.streams_from(a_));
  const Lsn end = a_.look().answers->flush_lsn;
  ASSERT_TRUE(b_.until([&](const LocalPg& pg) { return pg.answers && pg.answers->replay_lsn >= end; }));
  ASSERT_TRUE(b_.stop(Server::StopMode::fast));
  ASSERT_TRUE(b_.start(false));
  EXPECT_EQ(b_.ask("show max_connections"), "40");
  EXPECT_FALSE(b_.look().answers->pending_restart.contains("max_connections"));

  // ALTER SYSTEM sets none of them, at the next start either.
  a_.ask("alter system set max_connections = 33");
  a_.ask("alter system set port = 1");
  a_.ask("alter system set work_mem = '7MB'");
  // Nor does a primary stay down for what it has to restore.
  a_.ask("select pg_create_logical_replication_slot('decoding', 'test_decoding')");
  a_.ask("begin; create table public.t (i int); prepare transaction 'kept'");
  set(a_, "max_prepared_transactions", "0");
  set(a_, "wal_level", "replica");
  ASSERT_TRUE(a_.stop(Server::StopMode::fast));
  ASSERT_TRUE(a_.start(true)) << a_.log_tail();
  EXPECT_EQ(a_.ask("show max_connections"), "40");
  EXPECT_EQ(a_.ask("show work_mem"), "7MB");
  const bool dynamic = pg_has(test::major_of(a_.layout().data_dir), PgFeature::dynamic_logical_decoding);
  EXPECT_EQ(a_.ask(dynamic ? "show effective_wal_level" : "show wal_level"), "logical");
  EXPECT_EQ(a_.ask("select count(*) from pg_prepared_xacts"), "1");
  EXPECT_TRUE(pending(a_, "max_prepared_transactions"));
}

}  // namespace
}  // namespace pgdba::pg
