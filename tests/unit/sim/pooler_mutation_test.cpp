// A simulator that cannot fail proves nothing: with one rule of pool/connection/rules.h switched off, a seed of the poolers' directed schedule
// must show a violation which the same seed does not show with the rule on.
#include <gtest/gtest.h>

#include "sim/world.h"

namespace pgdba::sim {
namespace {

struct Broken {
  const char* rule;
  uint64_t within;
  const char* promise;
  std::string_view focus = kPoolFocus;
};

Verdict run(const Broken& broken, uint64_t seed, bool mutated) {
  Options options;
  options.make_core = real_core();
  options.focus = broken.focus;
  options.liveness = false;
  auto flag = pool::find_rule(broken.rule);
  if (mutated && flag) options.pool_rules.*(*flag) = false;
  World world(seed, options);
  return world.run();
}

class PoolerMutation : public testing::TestWithParam<Broken> {};

TEST_P(PoolerMutation, IsCaught) {
  const Broken& broken = GetParam();
  ASSERT_TRUE(pool::find_rule(broken.rule)) << broken.rule;
  for (uint64_t seed = 1; seed <= broken.within; ++seed) {
    Verdict verdict = run(broken, seed, true);
    if (!verdict.violation || run(broken, seed, false).violation) continue;
    EXPECT_EQ(verdict.violation->promise, broken.promise) << verdict.violation->text;
    std::printf("%s: seed %d: %s: %s\n", broken.rule, static_cast<int>(seed), verdict.violation->promise.c_str(), verdict.violation->text.c_str());
    return;
  }
  FAIL() << "the absence of rule " << broken.rule << " was not noticed within " << broken.within << " seeds";
}

INSTANTIATE_TEST_SUITE_P(Rules, PoolerMutation,
                         testing::Values(Broken{"newest_term_only", 60, "B"}, Broken{"fresh_view_only", 25, "B"}, Broken{"hold_in_switchover", 10, "C"},
                                         Broken{"owes_nothing", 30, "bytes", kRecoveryFocus}, Broken{"verify_first", 15, "bytes"}, Broken{"doubt_is_said", 10, "bytes"},
                                         Broken{"waits_for_gate", 15, "bytes"}, Broken{"verify_after_promotion", 15, "bytes"},
                                         Broken{"own_parameters", 5, "bytes"}, Broken{"whole_messages", 30, "bytes"},
                                         Broken{"supported_leader_only", 20, "Q", "q4"}, Broken{"id_before_commit", 30, "bytes", kRecoveryFocus},
                                         Broken{"id_boundary", 30, "A", kRecoveryFocus}, Broken{"replicated_commit", 150, "A", kRecoveryFocus},
                                         Broken{"proven_read", 30, "bytes", kRecoveryFocus},
                                         Broken{"identical_results", 60, "bytes", kRecoveryFocus}, Broken{"standby_in_recovery", 200, "B", kStandbyFocus},
                                         Broken{"replicated_changes", 30, "A", kLogicalFocus}, Broken{"sample_after_arrival", 5, "stale", kReadsFocus},
                                         Broken{"sample_in_term", 60, "stale", kReadsFocus}),
                         [](const auto& each) { return std::string(each.param.rule); });

TEST(PoolerMutation, EveryRuleHasOne) { EXPECT_EQ(pool::rule_names().size(), 20u); }

// Stops as soon as every case has occurred. `make test-sim` checks the safety of the first 500 seeds.
TEST(PoolerRecovery, CrashesHitEveryKindOfMessageAndProduceEveryOutcome) {
  std::set<Boundary> missing_boundaries = {Boundary{Boundary::Before::replication, 'C'}};
  for (const char type : std::string_view("QPBDECHS")) missing_boundaries.insert({Boundary::Before::request, type});
  for (const char type : std::string_view("123TDCZ")) missing_boundaries.insert({Boundary::Before::response, type});
  std::set<std::string> missing_outcomes = {"committed", "retried", "replayed", "rolled back", "disconnected"};
  for (uint64_t seed = 1; seed <= 150; ++seed) {
    Options options;
    options.make_core = real_core();
    options.focus = kRecoveryFocus;
    World world(seed, options);
    Verdict verdict = world.run();
    ASSERT_FALSE(verdict.violation) << seed << ": " << verdict.violation->text;
    for (const Boundary& boundary : world.pooled->message_faults.crashed_at()) missing_boundaries.erase(boundary);
    for (const auto& [outcome, count] : verdict.pooled.recoveries) missing_outcomes.erase(outcome);
    if (missing_boundaries.empty() && missing_outcomes.empty()) return;
  }
  for (const auto& [before, type] : missing_boundaries) ADD_FAILURE() << "no crash at message " << type << ", Boundary::Before " << static_cast<int>(before);
  for (const std::string& outcome : missing_outcomes) ADD_FAILURE() << "no recovery had the outcome " << outcome;
}

}  // namespace
}  // namespace pgdba::sim
