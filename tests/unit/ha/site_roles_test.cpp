#include "ha/standby_cluster/site_roles.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <random>
#include <set>

namespace pgdba::ha {
namespace {

// Two sites with concurrent commands, stale reports, a link that fails, pauses, and commands that are killed. Each WAL
// record is one byte long and has a unique identifier, so the checks do not depend on common_wal_end().
class TwoSites {
 public:
  TwoSites(uint32_t seed, const SiteRules& rules) : random_(seed), rules_(rules), may_force_(seed % 2 == 0) {
    sites_[0].now.state.first = true;
    sites_[0].now.state.generation = 1;
    sites_[1].now.state.standby = sites_[1].now.stopped = true;
    for (Site& site : sites_) {
      site.now.leader = site.now.confirmed = site.now.serving = true;
      site.now.wal = {{1, "initial", Lsn{1}}};
      site.now.writable = !site.now.stopped;
      site.stale = site.now;
    }
  }

  // The first violated guarantee; empty if there is none.
  std::string run() {
    for (int i = 0; i < 600 && violation_.empty(); ++i) {
      const size_t index = random_() % 2;
      event(sites_[index], sites_[1 - index]);
      if (!forced_ && !sites_[0].now.stopped && !sites_[1].now.stopped) return "two writable sites";
      const model::SiteState &one = sites_[0].now.state, &other = sites_[1].now.state;
      if (one.primary() && other.primary() &&
          after_report(one, other, rules_).primary() == after_report(other, one, rules_).primary())
        return "no single winner";
    }
    return violation_;
  }

  int planned_promotions = 0, rewinds = 0;

 private:
  struct Command {
    bool promote = false, force = false, asked = false;
    model::SiteReport own;
    int revision = 0;
    OtherSite other;
  };
  struct Site {
    model::SiteReport now, stale;
    int revision = 0;
    int64_t other_promotion = 0;
    std::vector<int> records = {0};
    std::array<std::optional<Command>, 2> commands;
  };

  bool one_in(uint32_t n) { return random_() % n == 0; }

  static void store(Site& site, const model::SiteState& state) {
    if (std::exchange(site.now.state, state) != state) ++site.revision;
  }

  void write(Site& site) {
    site.records.push_back(++last_record_);
    site.now.wal.back().end = Lsn{site.records.size()};
  }

  void event(Site& site, const Site& other) {
    switch (random_() % 10) {
      case 0: return site.now.writable ? write(site) : void();
      case 1: return change_term(site);
      case 2: return replicate(site, other);
      case 3: return connected_ ? poll(site, one_in(3) ? other.stale : other.now) : void();
      case 4:
        connected_ = !one_in(4);
        if (one_in(4)) site.stale = site.now;
        if (one_in(4)) site.commands = {};
        if (one_in(site.now.paused ? 2 : 12)) {
          site.now.paused = !site.now.paused;
          ++site.revision;
        }
        return;
      default: return advance(site.commands[random_() % 2], site, other);
    }
  }

  void poll(Site& site, const model::SiteReport& other) {
    if (other.state.primary()) site.other_promotion = std::max(site.other_promotion, other.state.generation);
    store(site, after_report(site.now.state, other.state, rules_));
  }

  // What the lock holder does with the configuration.
  void change_term(Site& site) {
    model::SiteReport& now = site.now;
    if (now.paused && !now.state.superseded) {
      if (must_stop_demoted_primary(now, site.other_promotion, rules_)) now.writable = false;
      if (now.writable && site.other_promotion > now.state.generation) violation_ = "writable after a later promotion";
      return;
    }
    if (now.stopped != now.state.primary()) return;
    now.stopped = !now.stopped;
    now.writable = !now.stopped;
    now.streaming = false;
    now.demoted_at = now.stopped ? now.wal.back().end : Lsn{};
    if (now.stopped) return;
    if (!forced_ && std::ssize(site.records) != last_record_ + 1) violation_ = "lost write";
    planned_promotions += forced_ ? 0 : 1;
    now.wal.push_back({now.wal.back().timeline + 1, std::to_string(last_record_), {}});
    write(site);
  }

  void replicate(Site& site, const Site& source) {
    site.now.streaming = false;
    if (!connected_ || !site.now.stopped || !site.now.state.standby) return;
    const auto fork = std::ranges::mismatch(site.records, source.records).in1;
    if (fork != site.records.end()) {
      const bool own_wal = site.now.demoted_at.valid();
      if (source.now.stopped || (own_wal && site.now.state.saved_lsn != site.now.demoted_at)) return;
      if (!std::all_of(fork, site.records.end(), [&](int record) { return saved_.contains(record); }))
        violation_ = "unsaved WAL discarded";
      ++rewinds;
    }
    if (site.records != source.records) site.now.demoted_at = {};
    site.records = source.records;
    site.now.wal = source.now.wal;
    site.now.streaming = true;
  }

  void advance(std::optional<Command>& command, Site& site, const Site& other) {
    if (!command) {
      const bool promote = !one_in(4);
      command = Command{promote, (may_force_ || !promote) && one_in(6), false, site.now, site.revision, {}};
      return;
    }
    if (!std::exchange(command->asked, true)) {
      if (!connected_) return;
      const bool confirmed = !one_in(5);
      command->other = confirmed ? other.now : other.stale;
      command->other->confirmed = confirmed;
      return;
    }
    const auto next_step = command->promote ? next_promotion_step : next_demotion_step;
    const SiteStep step = next_step(command->own, command->other, command->force, rules_);
    const bool saves = step.kind == SiteStep::Kind::save;
    for (size_t i = step.fork.bytes; saves && i < site.records.size(); ++i) saved_.insert(site.records[i]);
    if ((saves || step.kind == SiteStep::Kind::store) && command->revision == site.revision) {
      forced_ = forced_ || (command->promote && command->force);
      if (site.now.paused) violation_ = "role stored in a pause";
      store(site, step.state);
    }
    command.reset();
  }

  std::mt19937 random_;
  SiteRules rules_;
  bool may_force_, forced_ = false, connected_ = true;
  std::array<Site, 2> sites_;
  int last_record_ = 0;
  std::set<int> saved_;
  std::string violation_;
};

constexpr uint32_t kSiteSeeds = 3000;

TEST(SiteRoles, random_schedules_keep_the_guarantees) {
  int promotions = 0, rewinds = 0;
  for (uint32_t seed = 0; seed < kSiteSeeds; ++seed) {
    TwoSites sites(seed, {});
    ASSERT_EQ(sites.run(), "") << "seed " << seed;
    promotions += sites.planned_promotions;
    rewinds += sites.rewinds;
  }
  EXPECT_GT(promotions, 500);
  EXPECT_GT(rewinds, 100);
}

TEST(SiteRoles, each_rule_is_necessary) {
  int number = 0;
  for (const auto& [rule, violation] : {std::pair{&SiteRules::x1_other_stopped, "two writable sites"},
                                        {&SiteRules::x2_confirmed_report, "two writable sites"},
                                        {&SiteRules::x3_announce_first, "two writable sites"},
                                        {&SiteRules::x4_all_wal, "lost write"},
                                        {&SiteRules::x5_yield_to_later, "no single winner"},
                                        {&SiteRules::x6_distinct_generations, "no single winner"},
                                        {&SiteRules::x7_save_first, "unsaved WAL discarded"},
                                        {&SiteRules::x8_stop_demoted_primary, "writable after a later promotion"}}) {
    SiteRules rules;
    rules.*rule = false;
    uint32_t seed = 0;
    while (seed < kSiteSeeds && TwoSites(seed, rules).run() != violation) ++seed;
    ++number;
    EXPECT_LT(seed, kSiteSeeds) << "X" << number;
  }
}

TEST(SiteRoles, timelines_compare_by_mark_and_position) {
  const model::WalPath own = {{1, "a", Lsn{10}}, {2, "b", Lsn{30}}};
  EXPECT_EQ(common_wal_end(own, {{1, "a", Lsn{10}}, {2, "b", Lsn{20}}, {3, "c", Lsn{50}}}), Lsn{20});
  EXPECT_EQ(common_wal_end(own, {{1, "a", Lsn{10}}, {2, "other", Lsn{40}}}), Lsn{10});
  EXPECT_EQ(common_wal_end(own, {{1, "a", Lsn{8}}, {2, "", Lsn{40}}}), Lsn{8});
  EXPECT_EQ(common_wal_end(own, {{1, "a", Lsn{10}}, {2, "foreign@0/A", Lsn{40}}}), Lsn{30});
  EXPECT_EQ(common_wal_end(own, {}), Lsn{});
}

TEST(SiteRoles, a_leader_without_data_forces_a_promotion_only_if_another_member_can_lead) {
  model::SiteReport own;
  own.stopped = own.state.standby = true;
  EXPECT_EQ(next_promotion_step(own, std::nullopt, true).kind, SiteStep::Kind::wait);
  own.successor = true;
  EXPECT_EQ(next_promotion_step(own, std::nullopt, false).kind, SiteStep::Kind::wait);
  const SiteStep step = next_promotion_step(own, std::nullopt, true);
  EXPECT_EQ(step.kind, SiteStep::Kind::store);
  EXPECT_TRUE(step.state.primary());
}

TEST(SiteRoles, a_pause_refuses_a_new_change_and_delays_one_that_has_begun) {
  model::SiteReport own;
  own.paused = own.serving = true;
  own.wal = {{1, "a", Lsn{10}}};
  EXPECT_EQ(next_promotion_step(own, std::nullopt, false).kind, SiteStep::Kind::done);
  EXPECT_EQ(next_demotion_step(own, std::nullopt, true).kind, SiteStep::Kind::refuse);
  own.state.standby = true;
  EXPECT_EQ(next_demotion_step(own, std::nullopt, true).kind, SiteStep::Kind::wait);
  own.stopped = true;
  EXPECT_EQ(next_demotion_step(own, std::nullopt, true).kind, SiteStep::Kind::done);
  EXPECT_EQ(next_promotion_step(own, std::nullopt, true).kind, SiteStep::Kind::refuse);
  model::SiteReport other;
  other.confirmed = other.leader = other.serving = true;
  other.wal = {{1, "a", Lsn{5}}, {2, "b", Lsn{20}}};
  own.demoted_at = Lsn{10};
  EXPECT_EQ(next_demotion_step(own, other, false).kind, SiteStep::Kind::wait);
  own.state.promoting = true;
  EXPECT_EQ(next_promotion_step(own, std::nullopt, false).kind, SiteStep::Kind::wait);
  own.state = {};
  const SiteStep step = next_promotion_step(own, std::nullopt, false);
  EXPECT_EQ(step.kind, SiteStep::Kind::wait);
  EXPECT_EQ(step.reason, "the cluster is paused");
}

TEST(SiteRoles, a_superseded_site_must_be_demoted_before_the_primary_site) {
  model::SiteReport other;
  other.leader = other.state.superseded = true;
  const SiteStep step = next_demotion_step({}, other, false);
  EXPECT_EQ(step.kind, SiteStep::Kind::refuse);
  EXPECT_EQ(step.hint, "pgdba cluster demote   on the other site, then retry");
}

TEST(SiteRoles, a_new_leader_without_the_required_wal_streams_again) {
  model::SiteReport own;
  own.stopped = true;
  own.state.required_lsn = Lsn{20};
  own.wal = {{1, "a", Lsn{10}}};
  const SiteStep step = next_promotion_step(own, std::nullopt, false);
  EXPECT_EQ(step.kind, SiteStep::Kind::store);
  EXPECT_TRUE(step.state.standby);
}

}  // namespace
}  // namespace pgdba::ha
