#include "ha/sync/sync.h"

#include <gtest/gtest.h>

#include <algorithm>

#include <fmt/ranges.h>

#include <ostream>
#include <set>

#include "base/random.h"

namespace pgdba::model {
void PrintTo(const SyncNames& n, std::ostream* out) { *out << fmt::format("{} of {}", n.count, n.names); }
void PrintTo(const SyncState& s, std::ostream* out) { *out << fmt::format("{} {} q={}", s.leader, s.standbys, s.quorum); }
}  // namespace pgdba::model

namespace pgdba::ha {
namespace {

using model::SyncNames;
using model::SyncState;

SyncNames any(int n, std::set<std::string> names) { return {SyncNames::Kind::any, n, std::move(names)}; }
SyncState voters(int q, std::set<std::string> names) { return {"a", q, std::move(names)}; }
const SyncNames kPlaceholder = any(1, {std::string(model::kSyncPlaceholder)});

TEST(SyncInvariant, table) {
  EXPECT_TRUE(sync_invariant(voters(1, {"b", "c"}), any(1, {"b", "c"})));
  EXPECT_TRUE(sync_invariant(voters(0, {"b", "c"}), any(2, {"b", "c"})));
  EXPECT_FALSE(sync_invariant(voters(0, {"b", "c"}), any(1, {"b", "c"})));
  EXPECT_FALSE(sync_invariant(voters(0, {"c"}), any(1, {"b", "c"}))) << "Y1: b alone may have acknowledged";
  EXPECT_TRUE(sync_invariant(voters(1, {"b", "c"}), any(1, {"c"})));
  EXPECT_TRUE(sync_invariant(voters(0, {}), {}));
  EXPECT_FALSE(sync_invariant(voters(0, {"b"}), {})) << "commits alone while b may lead";
  EXPECT_TRUE(sync_invariant(voters(0, {"b"}), kPlaceholder)) << "acknowledges nothing";
}

// A primary whose settings, standbys and etcd key a test drives by hand or at random.
struct ModelPrimary {
  Rules rules;
  SyncDuty duty{rules};
  SyncInput in;
  std::map<std::string, Lsn> flushed;
  uint64_t lsn = 1000;
  bool confirmed_in_step = false;

  ModelPrimary() {
    in.mode = model::SyncMode::quorum;
    in.self = "a";
    in.sync = SyncState{"a", 0, {}};
    duty.restart(SyncDuty::Postmaster::fresh);
  }
  void observe() {
    in.insert_lsn = Lsn{lsn};
    in.rows.clear();
    for (const auto& [name, at] : flushed) {
      model::ReplicationRow row;
      row.application_name = name;
      row.state = "streaming";
      row.flush = at;
      row.sync_priority = in.loaded.names.contains(name) ? 1 : 0;
      in.rows.push_back(row);
    }
  }
  SyncStep step() {
    observe();
    SyncStep s = duty.next(in);
    confirmed_in_step = duty.confirmed();
    switch (s.what) {
      case SyncStep::What::set_names:
        duty.names_changing(in.loaded, s.names);
        in.loaded = s.names;
        break;
      case SyncStep::What::write_sync: in.sync = s.sync; break;
      case SyncStep::What::probe: duty.probe_done(true); break;
      case SyncStep::What::write_wal: ++lsn; break;
      default: break;
    }
    return s;
  }
  void catch_up() {
    for (auto& [name, at] : flushed) at = Lsn{lsn + 1};
  }
};

TEST(SyncDuty, from_leader_only_to_two_voters_goes_through_placeholder_probe_and_confirmation) {
  ModelPrimary p;
  p.in.active = {"b", "c"};
  p.flushed = {{"b", Lsn{1}}, {"c", Lsn{1}}};
  EXPECT_EQ(p.step().names, kPlaceholder);
  EXPECT_EQ(p.step().what, SyncStep::What::probe);
  EXPECT_EQ(p.step().names, any(1, {"b", "c"}));
  EXPECT_EQ(p.step().what, SyncStep::What::write_wal) << "not confirmed: nobody has flushed X";
  EXPECT_TRUE(p.in.sync->standbys.empty());
  p.flushed["c"] = Lsn{p.lsn};
  EXPECT_EQ(p.step().sync, voters(1, {"b", "c"}));
  EXPECT_EQ(p.step().what, SyncStep::What::nothing);
  EXPECT_TRUE(p.duty.confirmed_since_start());
}

// Patroni's tools look for its spelling, which differs by mode (see the text of both in files_test.cpp).
TEST(SyncDuty, strict_mode_without_a_standby_waits_for_the_placeholder_of_its_mode) {
  for (const auto& [mode, kind] : {std::pair(model::SyncMode::quorum, SyncNames::Kind::any), std::pair(model::SyncMode::priority, SyncNames::Kind::first)}) {
    ModelPrimary p;
    p.in.mode = mode;
    p.in.strict = true;
    EXPECT_EQ(p.step().names, (SyncNames{kind, 1, {std::string(model::kSyncPlaceholder)}}));
    EXPECT_EQ(p.step().what, SyncStep::What::wait);
    p.in.loaded = placeholder(mode == model::SyncMode::quorum ? model::SyncMode::priority : model::SyncMode::quorum);  // the mode was changed
    EXPECT_EQ(p.step().names, placeholder(mode));
    EXPECT_TRUE(p.in.sync->standbys.empty());
  }
}

// Y2: "see it effective" is not enough; a walsender with the old list may still release a commit.
TEST(SyncDuty, a_walsender_that_has_not_read_the_new_list_keeps_it_unconfirmed) {
  ModelPrimary p;
  p.in.active = {"b", "c"};
  p.flushed = {{"b", Lsn{5000}}, {"c", Lsn{5000}}};
  for (int i = 0; i < 10; ++i) p.step();
  ASSERT_EQ(*p.in.sync, voters(1, {"b", "c"}));
  p.in.active = {"b"};
  EXPECT_EQ(p.step().names, any(1, {"b"})) << "removing: PostgreSQL first";
  p.observe();
  for (auto& row : p.in.rows) row.sync_priority = 1;  // c's walsender has not looked yet
  EXPECT_NE(p.duty.next(p.in).what, SyncStep::What::write_sync);
  // It has looked, but it may have let a commit through until then, which b has to have as well.
  p.lsn += 100;
  p.flushed["b"] = Lsn{p.lsn - 1};
  for (int i = 0; i < 5; ++i) EXPECT_NE(p.step().what, SyncStep::What::write_sync);
  p.flushed["b"] = Lsn{p.lsn};
  EXPECT_EQ(p.step().sync, voters(0, {"b"}));
}

TEST(SyncDuty, adding_goes_to_etcd_first) {
  ModelPrimary p;
  p.in.active = {"b"};
  p.flushed = {{"b", Lsn{5000}}, {"c", Lsn{5000}}};
  for (int i = 0; i < 10; ++i) p.step();
  ASSERT_EQ(*p.in.sync, voters(0, {"b"}));
  p.in.active = {"b", "c"};
  EXPECT_EQ(p.step().sync, voters(1, {"b", "c"}));
  EXPECT_EQ(p.step().names, any(1, {"b", "c"}));
}

TEST(SyncDuty, the_last_standby_gone_means_leader_only_in_etcd_before_the_first_lone_commit) {
  ModelPrimary p;
  p.in.active = {"b"};
  p.flushed = {{"b", Lsn{5000}}};
  for (int i = 0; i < 10; ++i) p.step();
  p.in.active = {};
  p.in.may_degrade = false;
  EXPECT_EQ(p.step().what, SyncStep::What::wait);
  p.in.may_degrade = true;
  EXPECT_EQ(p.step().sync, voters(0, {}));
  EXPECT_EQ(p.in.loaded, any(1, {"b"}));
  EXPECT_EQ(p.step().names, SyncNames{});
}

TEST(SyncDuty, strict_mode_never_commits_alone) {
  ModelPrimary p;
  p.in.strict = true;
  p.in.active = {"b"};
  p.flushed = {{"b", Lsn{5000}}};
  for (int i = 0; i < 10; ++i) p.step();
  p.in.active = {};
  for (int i = 0; i < 10; ++i) {
    p.step();
    EXPECT_NE(p.in.loaded.kind, SyncNames::Kind::none);
  }
}

// The placeholder stayed in priority mode, and in quorum mode if the promotion took longer than ttl.
TEST(SyncDuty, strict_mode_names_absent_voters_until_their_data_is_replaced) {
  for (const model::SyncMode mode : {model::SyncMode::quorum, model::SyncMode::priority}) {
    ModelPrimary p;
    p.in.mode = mode;
    p.in.strict = true;
    p.in.sync = voters(0, {"b"});
    p.in.loaded = placeholder(mode);
    EXPECT_EQ(p.step().what, SyncStep::What::probe) << "Y3";
    for (int i = 0; i < 10; ++i) p.step();
    EXPECT_EQ(p.in.loaded, (SyncNames{placeholder(mode).kind, 1, {"b"}}));
    EXPECT_EQ(*p.in.sync, voters(0, {"b"}));
    EXPECT_FALSE(p.duty.confirmed_since_start());

    p.in.leaving = true;
    EXPECT_EQ(p.step().names, placeholder(mode)) << "W9: b can acknowledge nothing before it leaves the sync set";
    for (int i = 0; i < 10; ++i) p.step();
    EXPECT_EQ(p.in.loaded, placeholder(mode));
    EXPECT_EQ(*p.in.sync, voters(0, {}));
  }
}

// Y4: a restarted agent does not know which SSN still runs out there; until X is flushed it may only raise the quorum
// along with each voter it adds.
TEST(SyncDuty, after_a_restart_nothing_is_lowered_before_confirmation) {
  ModelPrimary p;
  p.in.active = {"b", "c"};
  p.in.node_count = 1;
  p.flushed = {{"b", Lsn{5000}}, {"c", Lsn{5000}}};
  for (int i = 0; i < 10; ++i) p.step();
  p.duty.restart(SyncDuty::Postmaster::same);
  p.flushed = {{"b", Lsn{1}}, {"c", Lsn{1}}};
  p.in.active = {"b"};
  for (int i = 0; i < 10; ++i) {
    p.step();
    EXPECT_EQ(*p.in.sync, voters(1, {"b", "c"}));
  }
  p.catch_up();
  for (int i = 0; i < 10; ++i) p.step();
  EXPECT_EQ(*p.in.sync, voters(0, {"b"}));
}

// A simulated cluster lost a write here: sync said {c, e} with quorum 0 while ANY 3 (c,d,e) became ANY 2 (c,e). The walsender
// of c had read the new count, that of d still named d: c and d acknowledged, and e was elected alone.
// Lists of an earlier tenure, interrupted before they were confirmed, were held against every change of a sync
// set of which all members wanted to be dropped. Their walsenders are gone; `sync` allowed what they let through.
TEST(SyncDuty, a_new_tenure_is_not_held_by_the_lists_of_an_earlier_one) {
  ModelPrimary p;
  p.in.sync = voters(0, {"d", "f", "g"});
  p.in.loaded = any(1, {"b", "c"});
  p.duty.names_changing(any(2, {"b", "c"}), any(1, {"b", "c"}));
  p.duty.names_changing(any(1, {"b", "c"}), any(1, {"c"}));
  p.duty.restart(SyncDuty::Postmaster::fresh);
  p.duty.probe_done(true);
  p.in.loaded = any(3, {"d", "f", "g"});
  p.in.active = {"e"};
  p.flushed = {{"e", Lsn{5000}}};
  EXPECT_EQ(p.step().sync, voters(3, {"d", "e", "f", "g"}));
  for (int i = 0; i < 10; ++i) p.step();
  EXPECT_EQ(*p.in.sync, voters(0, {"e"}));
  EXPECT_EQ(p.in.loaded, any(1, {"e"}));
}

TEST(SyncDuty, a_list_and_its_count_do_not_shrink_together_while_one_voter_may_elect) {
  ModelPrimary p;
  p.in.active = {"c", "d", "e"};
  p.in.node_count = 3;
  p.flushed = {{"c", Lsn{5000}}, {"d", Lsn{5000}}, {"e", Lsn{5000}}};
  for (int i = 0; i < 12; ++i) p.step();
  ASSERT_EQ(*p.in.sync, voters(0, {"c", "d", "e"}));
  ASSERT_EQ(p.in.loaded, any(3, {"c", "d", "e"}));
  p.in.active = {"c", "e"};
  for (int i = 0; i < 20; ++i) {
    SyncNames was = p.in.loaded;
    p.catch_up();
    p.step();
    ASSERT_TRUE(sync_invariant(*p.in.sync, sync_mixture(was, p.in.loaded))) << "step " << i;
  }
  EXPECT_EQ(*p.in.sync, voters(0, {"c", "e"}));
  EXPECT_EQ(p.in.loaded, any(2, {"c", "e"}));
}

constexpr uint64_t kSeedsPerWalk = 50;
class SyncDutyWalk : public testing::TestWithParam<uint64_t> {};  // the parameter is the first seed

// The invariant itself, over random life: every SSN that was in force and not yet confirmed (here: the truth, kept by
// the test) satisfies it with the key in etcd at every instant, whatever members come, go, lag or change in number.
TEST_P(SyncDutyWalk, KeepsTheInvariantAndConverges) {
  for (uint64_t seed = GetParam(); seed < GetParam() + kSeedsPerWalk; ++seed) {
    Random random(seed);
    ModelPrimary p;
    p.in.strict = random.chance(0.3);
    const std::vector<std::string> names = {"b", "c", "d", "e"};
    std::vector<SyncNames> may_have_let_through;
    for (const auto& name : names) p.flushed[name] = Lsn{1};
    for (int i = 0; i < 300; ++i) {
      if (random.chance(0.1)) {
        p.in.active.clear();
        for (const auto& name : names) {
          if (random.chance(0.6)) p.in.active.push_back(name);
        }
        p.in.may_degrade = random.chance(0.5);
      }
      if (random.chance(0.05)) p.in.node_count = static_cast<int>(random.between(1, 3));
      if (random.chance(0.03)) p.duty.restart(SyncDuty::Postmaster::same);
      if (random.chance(0.4)) p.flushed[names[random.below(4)]] = Lsn{p.lsn};
      if (random.chance(0.3)) ++p.lsn;
      SyncNames was = p.in.loaded;
      p.step();
      if (p.confirmed_in_step) may_have_let_through.clear();
      if (p.in.loaded != was) {
        std::vector<SyncNames> mixed = {was, sync_mixture(was, p.in.loaded)};
        // Through the placeholder, which every walsender was seen to have, no older list mixes with the new one.
        for (const auto& old : may_have_let_through) {
          if (was != kPlaceholder) mixed.push_back(sync_mixture(old, p.in.loaded));
        }
        for (const auto& mixture : mixed) {
          if (std::ranges::find(may_have_let_through, mixture) == may_have_let_through.end()) may_have_let_through.push_back(mixture);
        }
      }
      ASSERT_TRUE(sync_invariant(*p.in.sync, p.in.loaded)) << "seed " << seed << " step " << i;
      for (const auto& old : may_have_let_through) ASSERT_TRUE(sync_invariant(*p.in.sync, old)) << "seed " << seed << " step " << i;
      ASSERT_TRUE(p.in.sync->standbys.empty() || p.in.sync->quorum < static_cast<int>(p.in.sync->standbys.size()));
    }
    p.in.active = {"b", "c", "d"};
    p.in.node_count = 2;
    SyncStep last;
    for (int i = 0; i < 60; ++i) {
      p.catch_up();
      last = p.step();
    }
    ASSERT_EQ(*p.in.sync, voters(1, {"b", "c", "d"})) << "seed " << seed << ": " << last.reason;
    ASSERT_EQ(p.in.loaded, any(2, {"b", "c", "d"})) << "seed " << seed << ": " << last.reason;
  }
}

INSTANTIATE_TEST_SUITE_P(Seeds, SyncDutyWalk, testing::Range<uint64_t>(1, 301, kSeedsPerWalk));

}  // namespace
}  // namespace pgdba::ha
