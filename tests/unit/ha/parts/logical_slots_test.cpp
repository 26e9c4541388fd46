// Logical slots in a cluster that pgdba created.
#include "ha/slots/logical_slots.h"

#include <gtest/gtest.h>

#include <set>
#include <string>

#include "ha/slots/slot_restart.h"
#include "ha/slots/slots.h"
#include "ha/slots/standby_slots.h"

namespace pgdba::ha {
namespace {

// Member a leads, and b and c are its quorum. The server under test has the consumer's slot "feed".
struct LogicalSlots : ::testing::Test {
  using Names = std::set<std::string>;
  using Verdict = SlotRestart::Verdict;
  model::ClusterView cluster;
  model::DynamicConfig config;
  model::PgAnswers pg;
  Slots slots;
  SlotsInput in{"a", true, true, false, &cluster, &config, &pg, true};
  BootTime now{1h};

  LogicalSlots() {
    cluster.leader.emplace().value = "a";
    cluster.members["a"] = {};
    member("b").replication_state = member("c").replication_state = "streaming";
    cluster.sync.emplace().value = {"a", 1, {"b", "c"}};
    config.synchronous_mode = model::SyncMode::quorum;
    pg.in_recovery = false;
    pg.flush_lsn = pg.replay_lsn = Lsn{1000};
    add("feed");
  }
  model::Member& member(const std::string& name) { return cluster.members[name].value; }
  model::Slot& feed() { return pg.slots.front(); }
  model::Slot& add(const std::string& name, bool logical = true) {
    model::Slot& slot = pg.slots.emplace_back();
    slot.name = name;
    slot.kind = {logical, "shop", "pgoutput"};
    slot.made = !logical;
    slot.restart = slot.confirmed = Lsn{500};
    return slot;
  }
  model::Status& publish() {
    slots.note_members(in, now, BootTime{1h});
    const model::Status status = slots.status(in);
    return cluster.status.emplace().value = status;
  }
  void become(const std::string& name, bool leads) {
    in.self = name;
    in.leads = leads;
    pg.in_recovery = !leads;
    slots = {};
  }
  // One step of a standby, whose member key is then written.
  Verdict request(SlotRestart& restart, const std::string& name) {
    in.self = name;
    const Verdict verdict = restart.request(in, now);
    member(name).restarts_for_slots = restart.announced(now);
    return verdict;
  }
};

TEST_F(LogicalSlots, only_permanent_valid_slots_are_published) {
  add("temporary").temporary = true;
  add("invalidated").lost = true;
  add("unfinished").confirmed = {};
  add("ignored");
  add("pg_16400_sync_16390_7000000000000000000");
  config.ignore_slots.push_back({.name = "ignored", .type = {}, .database = {}, .plugin = {}});
  EXPECT_EQ(publish().logical_slots.size(), 1U);
  EXPECT_EQ(publish().slots.at("feed"), Lsn{500});
  EXPECT_EQ(slots.plan(in).adopt, Names{"feed"});
  in.adopts = false;
  EXPECT_TRUE(publish().logical_slots.empty()) << "a hand-written patroni.yml";
}

TEST_F(LogicalSlots, a_position_is_published_when_the_synchronous_standbys_have_flushed_it) {
  in.replicated = Lsn{400};
  EXPECT_FALSE(publish().slots.contains("feed"));
  in.replicated = Lsn{600};
  EXPECT_EQ(publish().slots.at("feed"), Lsn{500});
  feed().confirmed = Lsn{700};
  EXPECT_EQ(publish().slots.at("feed"), Lsn{500}) << "not 600: the pooler withholds the whole result";
  in.replicated = Lsn{700};
  EXPECT_EQ(publish().slots.at("feed"), Lsn{700});
}

TEST_F(LogicalSlots, a_copy_goes_with_its_original_and_any_other_slot_stays) {
  model::Status& status = publish();
  become("b", false);
  feed().adopted = true;
  add("of_this_standby");
  EXPECT_TRUE(slots.plan(in).drop.empty());
  EXPECT_EQ(usable_copies(in), Names{"feed"});
  status.logical_slots.at("feed").database_oid = 7;
  EXPECT_TRUE(usable_copies(in).empty());
  EXPECT_EQ(slots.plan(in).drop, std::vector<std::string>{"feed"});
  EXPECT_EQ(slots.plan(in).copy, Names{"feed"});
  status.logical_slots.clear();
  EXPECT_EQ(slots.plan(in).drop, std::vector<std::string>{"feed"});
  EXPECT_TRUE(slots.plan(in).copy.empty());
  in.leads = true;
  EXPECT_TRUE(slots.plan(in).drop.empty()) << "during a promotion, it is about to be the original";
}

// A slot that pgdba had once made under the same name would have been dropped after a promotion.
TEST_F(LogicalSlots, the_record_follows_the_slots) {
  publish();
  become("b", false);
  feed().made = true;
  pg.vanished_slots = {"former"};
  EXPECT_EQ(slots.plan(in).adopt, Names{"feed"});
  EXPECT_EQ(slots.plan(in).forget, Names{"former"});
}

TEST_F(LogicalSlots, a_failover_slot_is_copied_unless_postgresql_synchronizes_it) {
  feed().kind.failover = true;
  publish();
  become("b", false);
  EXPECT_TRUE(slots.plan(in).drop.empty());
  pg.slots.clear();
  EXPECT_EQ(slots.plan(in).copy, Names{"feed"});
  pg.syncs_slots = true;
  EXPECT_TRUE(slots.plan(in).copy.empty());
  add("feed").kind.failover = true;
  feed().synced = feed().temporary = true;
  EXPECT_EQ(slots.plan(in).not_copied, Names{"feed"});
  feed().temporary = false;
  EXPECT_TRUE(slots.plan(in).not_copied.empty());
}

TEST_F(LogicalSlots, a_declared_slot_is_created_again_only_if_it_was_dropped_from_this_primary) {
  config.slots["feed"] = feed().kind;
  publish();
  pg.slots.clear();
  EXPECT_TRUE(slots.plan(in).make_logical.contains("feed"));
  for (const char* leader : {"b", "c"}) {
    become(leader, true);
    EXPECT_EQ(publish().lost_slots, Names{"feed"});
    EXPECT_TRUE(slots.plan(in).make_logical.empty());
    EXPECT_EQ(slots.plan(in).left_behind, Names{"feed"});
  }
  add("feed");
  EXPECT_TRUE(publish().lost_slots.empty());
  feed().lost = true;
  EXPECT_EQ(publish().lost_slots, Names{"feed"}) << "the next leader must not create it either";
}

TEST_F(LogicalSlots, one_standby_restarts_at_a_time) {
  SlotRestart b, c;
  EXPECT_EQ(request(c, "c"), Verdict::wait);
  EXPECT_EQ(request(b, "b"), Verdict::wait);
  EXPECT_EQ(request(b, "b"), Verdict::wait) << "c may have proceeded";
  EXPECT_EQ(request(c, "c"), Verdict::wait);
  EXPECT_FALSE(c.announced(now));
  EXPECT_EQ(request(b, "b"), Verdict::proceed);
  EXPECT_EQ(request(c, "c"), Verdict::wait);
  member("b").restarts_for_slots = false;
  request(c, "c");
  EXPECT_EQ(request(c, "c"), Verdict::proceed);
  EXPECT_FALSE(c.announced(now + 1h));
}

TEST_F(LogicalSlots, the_last_synchronous_standby_does_not_restart) {
  publish();
  SlotRestart b;
  member("c").replication_state.clear();
  EXPECT_EQ(request(b, "b"), Verdict::needed_for_commits);
  member("c").replication_state = "streaming";
  cluster.sync->value.quorum = 0;
  EXPECT_EQ(request(b, "b"), Verdict::needed_for_commits) << "commits need both";

  config.synchronous_mode = model::SyncMode::priority;
  cluster.sync->value.standbys = {"b"};
  request(b, "b");
  EXPECT_EQ(request(b, "b"), Verdict::wait);
  EXPECT_FALSE(b.leaves_sync_set(now)) << "c has not caught up";
  member("c").xlog_location = pg.flush_lsn;
  EXPECT_EQ(request(b, "b"), Verdict::wait);
  EXPECT_TRUE(b.leaves_sync_set(now));
  cluster.sync->value.standbys = {"c"};
  EXPECT_EQ(request(b, "b"), Verdict::proceed);
}

TEST_F(LogicalSlots, synchronized_standby_slots_is_never_empty_while_commits_wait) {
  model::SyncNames names{model::SyncNames::Kind::any, 1, {"b", "c"}};
  const auto listed = [&] { return synchronized_standby_slots(pg, names, config); };
  feed().kind.failover = true;
  pg.server_version = 160004;
  EXPECT_EQ(listed(), "");
  pg.server_version = 170002;
  EXPECT_EQ(listed(), "pgdba_no_standby");
  for (const char* name : {"b", "c", "d"}) {
    add(name, false);
    pg.replication.emplace_back().application_name = name;
    pg.replication.back().state = "streaming";
  }
  EXPECT_EQ(listed(), "b,c");
  pg.replication[0].state = "catchup";
  EXPECT_EQ(listed(), "c");
  names.count = 2;
  EXPECT_EQ(listed(), "b,c,d");
  names = {model::SyncNames::Kind::any, 1, {std::string(model::kSyncPlaceholder)}};
  EXPECT_EQ(listed(), "b,c,d");
  names = {};
  EXPECT_EQ(listed(), "");
}

}  // namespace
}  // namespace pgdba::ha
