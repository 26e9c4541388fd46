// Which slots a node has: facts against wishes.
#include "ha/slots/slots.h"

#include <gtest/gtest.h>

#include <algorithm>

namespace pgdba::ha {
namespace {

constexpr uint64_t kMb = 1ULL << 20;

// Node "a" with members b and c. What plan() says is done at once, as PostgreSQL would do it.
struct Server {
  model::ClusterView cluster;
  model::DynamicConfig config;
  model::PgAnswers pg;
  Slots slots;
  BootTime now{1h};
  bool leads = true;
  bool may_lead = true;

  Server() {
    for (const char* name : {"a", "b", "c"}) cluster.members[name] = {};
    pg.in_recovery = false;
    pg.flush_lsn = pg.replay_lsn = pg.redo_lsn = Lsn{1000 * kMb};
  }
  SlotsInput in() {
    SlotsInput in;
    in.self = "a";
    in.leads = leads;
    in.may_lead = may_lead;
    in.paused = config.pause;
    in.cluster = &cluster;
    in.config = &config;
    in.pg = &pg;
    return in;
  }
  void standby() {
    leads = false;
    pg.in_recovery = true;
  }
  model::Slot& slot(const std::string& name) {
    auto found = std::ranges::find(pg.slots, name, &model::Slot::name);
    if (found != pg.slots.end()) return *found;
    model::Slot& fresh = pg.slots.emplace_back();
    fresh.name = name;
    fresh.restart = Lsn{500 * kMb};
    return fresh;
  }
  SlotsPlan step() {
    if (leads) slots.note_members(in(), now, BootTime{1h});
    SlotsPlan plan = slots.plan(in());
    for (const std::string& name : plan.drop)
      std::erase_if(pg.slots, [&](const model::Slot& s) { return s.name == name; });
    for (const std::string& name : plan.make) slot(name).made = true;
    for (const auto& [name, to] : plan.advance) slot(name).restart = to;
    return plan;
  }
  std::string names() {
    std::string out;
    for (const model::Slot& slot : pg.slots) out += (out.empty() ? "" : " ") + slot.name;
    return out;
  }
};

// A stopped replica lost its slot after 2 to 3 seconds, and with the next checkpoint its WAL: it never streamed again.
TEST(Slots, of_a_member_that_went_away_stays_for_member_slots_ttl) {
  Server a;
  a.step();
  EXPECT_EQ(a.names(), "b c");
  a.cluster.members.erase("c");
  for (int minute = 0; minute < 29; ++minute) {
    a.now += 1min;
    EXPECT_TRUE(a.step().drop.empty()) << minute;
  }
  EXPECT_EQ(a.slots.status(a.in()).retain_slots, (std::vector<std::string>{"a", "b", "c"}));
  a.now += 2min;
  EXPECT_EQ(a.step().drop, std::vector<std::string>{"c"});
  EXPECT_EQ(a.slots.status(a.in()).retain_slots, (std::vector<std::string>{"a", "b"}));
}

TEST(Slots, a_new_leader_keeps_what_the_one_before_kept) {
  Server a;
  a.cluster.members.erase("c");
  a.cluster.status = {model::Status{Lsn{1}, {{"c", Lsn{400 * kMb}}}, {"a", "b", "c"}}, 1, 1, 0};
  a.slot("c").made = true;
  EXPECT_TRUE(a.step().drop.empty());
  a.now += 31min;
  EXPECT_EQ(a.step().drop, std::vector<std::string>{"c"});
}

TEST(Slots, of_members_outlive_the_data_of_etcd) {
  Server a;
  a.step();
  a.cluster.members.erase("c");
  a.standby();
  EXPECT_TRUE(a.step().drop.empty()) << "nobody says whom the leader keeps WAL for";
  Server b;  // the next leader, in a tenure of its own
  b.cluster.members.erase("c");
  b.slot("c").made = true;
  EXPECT_TRUE(b.step().drop.empty());
}

// After a loss of etcd's data the first steps know no declaration: the slot stayed for member_slots_ttl once it was
// declared no more.
TEST(Slots, that_are_declared_do_not_become_a_members_while_etcd_is_empty) {
  Server a;
  a.slot("backup").made = true;
  EXPECT_TRUE(a.step().drop.empty());
  a.config.slots["backup"] = {};
  EXPECT_TRUE(a.step().drop.empty());
  a.config.slots.clear();
  EXPECT_EQ(a.step().drop, std::vector<std::string>{"backup"});
}

// The slots of a former primary stood still, and kept WAL until the disk was full.
TEST(Slots, of_a_standby_advance_under_a_leader_that_publishes_no_slot_positions) {
  Server a;
  a.standby();
  a.cluster.leader.emplace().value = "b";
  a.cluster.status.emplace();
  for (auto& [name, member] : a.cluster.members) {
    member.value.state = model::PgState::running;
    member.value.timeline = 2;
    member.value.xlog_location = Lsn{900 * kMb};
  }
  a.cluster.members["c"].value.timeline = 1;  // it may have diverged
  a.step();
  a.step();
  EXPECT_EQ(a.slot("b").restart, Lsn{900 * kMb});
  EXPECT_EQ(a.slot("c").restart, Lsn{500 * kMb});
  a.cluster.members["c"].value.timeline = 2;
  a.step();
  EXPECT_EQ(a.slot("c").restart, Lsn{900 * kMb});
}

TEST(Slots, of_a_standby_follow_their_readers) {
  Server a;
  a.standby();
  a.cluster.status = {model::Status{Lsn{}, {{"b", Lsn{900 * kMb}}, {"c", Lsn{700 * kMb}}}, {"a", "b", "c"}}, 1, 1, 0};
  a.slot("b").made = a.slot("c").made = true;
  EXPECT_EQ(a.step().advance, (std::map<std::string, Lsn>{{"b", Lsn{900 * kMb}}, {"c", Lsn{700 * kMb}}}));
  EXPECT_TRUE(a.step().advance.empty());
  // What this server keeps for itself is what a member needs that is rewound after its promotion.
  a.cluster.status->value.slots["b"] = Lsn{1200 * kMb};
  EXPECT_EQ(a.step().advance, (std::map<std::string, Lsn>{{"b", Lsn{1000 * kMb}}}));
}

// With hot_standby_feedback the xmin of a slot that nobody uses any more went to the new primary and stopped vacuum
// there.
TEST(Slots, of_a_former_primary_hold_no_rows_back) {
  Server a;
  a.standby();
  a.slot("b").made = true;
  a.slot("b").holds_rows = true;
  SlotsPlan plan = a.step();
  EXPECT_EQ(plan.drop, std::vector<std::string>{"b"});
  EXPECT_TRUE(plan.make.contains("b"));
  a.slot("b").holds_rows = a.slot("b").active = true;
  EXPECT_TRUE(a.step().drop.empty()) << "somebody reads from it";
}

// An inactive physical slot that was no member's was dropped within a minute.
TEST(Slots, of_a_cascaded_member_follow_its_key_and_hold_no_rows_on_the_leader) {
  Server a;
  a.cluster.leader = {"a", 1, 1, 0};
  for (auto& [name, member] : a.cluster.members) {
    member.value.state = model::PgState::running;
    member.value.role = model::Role::replica;
    member.value.replication_state = "streaming";
    member.value.timeline = 1;
    member.value.xlog_location = Lsn{500 * kMb + 8};
  }
  a.cluster.members["c"].value.tags.other["replicatefrom"] = R"("b")";
  a.step();
  EXPECT_EQ(a.step().advance, (std::map<std::string, Lsn>{{"c", Lsn{500 * kMb + 8}}}));
  a.slot("b").holds_rows = a.slot("c").holds_rows = true;
  EXPECT_EQ(a.step().drop, std::vector<std::string>{"c"});
}

TEST(Slots, that_are_logical_are_not_copied_behind_a_nostream_member) {
  Server a;
  a.standby();
  a.config.slots["app"] = {true, "shop", "pgoutput", false};
  a.cluster.status = {model::Status{Lsn{}, {{"app", Lsn{900 * kMb}}}, {"a", "b", "c"}}, 1, 1, 0};
  a.cluster.members["a"].value.tags.other["replicatefrom"] = R"("b")";
  EXPECT_TRUE(a.step().copy.contains("app"));
  a.cluster.members["b"].value.tags.other["nostream"] = "true";
  EXPECT_TRUE(a.step().copy.empty());
  EXPECT_EQ(a.names(), "c");
}

TEST(Slots, of_others_are_left_alone) {
  Server a;
  a.slot("barman");
  a.slot("debezium").kind = {true, "shop", "pgoutput"};
  a.step();
  a.standby();
  a.step();
  EXPECT_EQ(a.names(), "barman debezium b c");
  a.config.postgresql.use_slots = false;
  a.cluster.status.emplace();
  a.step();
  EXPECT_EQ(a.names(), "barman debezium") << "ours go when nobody wants slots";
  EXPECT_TRUE(Slots::warnings(a.in()).empty());
  a.pg.replay_lsn = Lsn{1100 * kMb};
  EXPECT_EQ(Slots::warnings(a.in()).size(), 1u) << "the logical slot";
  a.pg.replay_lsn = Lsn{2000 * kMb};
  ASSERT_EQ(Slots::warnings(a.in()).size(), 2u);
  EXPECT_NE(Slots::warnings(a.in())[0].text.find("slot barman is inactive and retains 1.5 GB"), std::string::npos)
      << Slots::warnings(a.in())[0].text;
}

// After a bulk load, `status` advised dropping the member slots on the replicas.
TEST(Slots, that_pgdba_manages_are_never_recommended_for_dropping) {
  Server a;
  a.config.slots["backup"] = {};
  a.step();
  a.slot("gone").made = true;
  a.cluster.members["c"].value.replication_state = "streaming";
  a.pg.flush_lsn = a.pg.replay_lsn = Lsn{3060 * kMb};
  const std::string retains = " is inactive and retains 2.5 GB of WAL; ";
  EXPECT_EQ(model::texts_of(Slots::warnings(a.in()), model::Severity::warning, model::Severity::warning),
            (std::vector<std::string>{"replication slot b" + retains + "member b needs that WAL and is not streaming",
                                      "replication slot backup" + retains +
                                          "if it is no longer needed, run: pgdba cluster config set slots.backup=null",
                                      "replication slot gone" + retains +
                                          "it belongs to an absent member, and is dropped after member_slots_ttl"}));
  a.standby();
  a.slot("synced").synced = true;
  EXPECT_EQ(Slots::warnings(a.in()), model::Conditions{});
}

TEST(Slots, that_are_declared_are_made_kept_and_dropped_with_their_declaration) {
  Server a;
  a.config.slots["backup"] = {};
  a.config.slots["shop"] = {true, "shop", "pgoutput"};
  SlotsPlan plan = a.step();
  EXPECT_TRUE(plan.make.contains("backup"));
  EXPECT_EQ(plan.make_logical, (model::DeclaredSlots{{"shop", {true, "shop", "pgoutput"}}}));
  a.slot("shop").kind = a.config.slots["shop"];
  a.slot("shop").made = true;
  a.slot("shop").confirmed = Lsn{600 * kMb};
  a.slot("backup").made = true;
  plan = a.step();
  EXPECT_TRUE(plan.make.empty() && plan.make_logical.empty() && plan.drop.empty());
  const model::Status status = a.slots.status(a.in());
  EXPECT_EQ(status.slots.at("shop"), Lsn{600 * kMb});
  EXPECT_EQ(status.slots.at("backup"), Lsn{500 * kMb});
  EXPECT_EQ(status.retain_slots, (std::vector<std::string>{"a", "b", "c"}));
  a.config.slots.clear();
  a.config.pause = true;
  EXPECT_TRUE(a.step().drop.empty()) << "nothing is dropped in pause";
  a.config.pause = false;
  a.config.ignore_slots.push_back({.name = "backup", .type = {}, .database = {}, .plugin = {}});
  EXPECT_EQ(a.step().drop, std::vector<std::string>{"shop"});
}

TEST(Slots, that_are_declared_and_logical_are_copied_to_standbys_and_follow) {
  Server a;
  a.standby();
  a.config.slots["shop"] = {true, "shop", "pgoutput"};
  EXPECT_TRUE(a.step().copy.empty()) << "the primary has none yet";
  a.cluster.status = {model::Status{Lsn{}, {{"shop", Lsn{900 * kMb}}}, {}}, 1, 1, 0};
  EXPECT_EQ(a.step().copy, std::set<std::string>{"shop"});
  a.slot("shop").kind = a.config.slots["shop"];
  a.slot("shop").confirmed = Lsn{800 * kMb};
  SlotsPlan plan = a.step();
  EXPECT_TRUE(plan.copy.empty());
  EXPECT_EQ(plan.advance_logical, (std::map<std::string, Lsn>{{"shop", Lsn{900 * kMb}}}));
}

// PostgreSQL 17 copies failover slots by itself, unless one of the same name from before a switchover is in its way.
TEST(Slots, that_postgresql_copies_are_left_to_it) {
  Server a;
  a.standby();
  a.config.slots["shop"] = {true, "shop", "pgoutput", true};
  a.pg.syncs_slots = true;
  a.cluster.status = {model::Status{Lsn{}, {{"shop", Lsn{900 * kMb}}}, {}}, 1, 1, 0};
  EXPECT_TRUE(a.step().copy.empty());
  a.slot("shop").kind = a.config.slots["shop"];
  a.slot("shop").synced = true;
  EXPECT_TRUE(a.step().drop.empty());
  a.slot("shop").synced = false;
  EXPECT_EQ(a.step().drop, std::vector<std::string>{"shop"});
}

// PostgreSQL 18 lets nobody read through a slot that was invalidated, even where the WAL is there.
TEST(Slots, that_are_lost_are_made_anew_unless_a_reader_would_miss_changes) {
  Server a;
  a.config.slots["shop"] = {true, "shop", "pgoutput"};
  a.step();
  a.slot("shop").kind = a.config.slots["shop"];
  a.slot("b").lost = a.slot("shop").lost = true;
  SlotsPlan plan = a.step();
  EXPECT_EQ(plan.drop, std::vector<std::string>{"b"});
  EXPECT_TRUE(plan.make.contains("b"));
  EXPECT_TRUE(plan.make_logical.empty());
  EXPECT_EQ(Slots::warnings(a.in()).size(), 1u);
}

}  // namespace
}  // namespace pgdba::ha
