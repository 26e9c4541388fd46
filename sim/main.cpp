// pgdba-sim: runs seeds, prints what they violate, replays and minimises one.
#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdlib>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "base/text.h"
#include "cascades.h"
#include "digest.h"
#include "failsafe.h"
#include "sim/upgrade/run.h"
#include "world.h"

namespace {

using pgdba::sim::Options;
using pgdba::sim::Verdict;
using pgdba::sim::World;

constexpr const char* kUsage =
    "usage: pgdba-sim [options]\n"
    "  --seeds N       run N seeds (default 1000)\n"
    "  --first S       beginning with seed S (default 1)\n"
    "  --seed S        replay one seed with its trace\n"
    "  --jobs J        threads (default: one per processor)\n"
    "  --mutate RULE   switch one rule of ha/rules.h or pool/connection/rules.h off\n"
    "  --focus RULE    the directed schedule for RULE (of ha/rules.h, or cascades, failsafe, logical, pair, patroni, pool, reads, recovery, standby)\n"
    "  --minimise      with --seed: leave out the faults that the violation does not need\n"
    "  --safety-only   judge A and B only, not C and D\n"
    "  --poolers       most seeds also have clients that go through real poolers (src/pool)\n"
    "  --upgrade       simulate major upgrades; takes --seeds, --first, --seed, --jobs, --stop, --mutate and --decisions\n"
    "  --stop          at the first violation\n"
    "  --decisions     one hash for each seed, of all decisions and of the poolers' traffic\n"
    "  --list-rules    names and meanings\n";

struct Arguments {
  uint64_t first = 1;
  uint64_t seeds = 1000;
  std::optional<uint64_t> seed;
  unsigned jobs = 0;
  bool minimise = false;
  bool stop = false;
  bool decisions = false;
  bool upgrade = false;
  pgdba::ha::UpgradeRules upgrade_rules;
  Options options;
};

int list_rules() {
  for (const pgdba::ha::RuleName& rule : pgdba::ha::rule_names()) fmt::print("{:4} {}\n", rule.name, rule.what);
  for (const pgdba::pool::RuleName& rule : pgdba::pool::rule_names()) fmt::print("{}: of the pooler\n", rule.name);
  for (const auto& rule : pgdba::sim::upgrade::kRules) fmt::print("{}: with --upgrade\n", rule.name);
  return 0;
}

bool parse(int argc, char** argv, Arguments& arguments) {
  arguments.upgrade = std::count(argv + 1, argv + argc, std::string_view("--upgrade")) > 0;
  for (int i = 1; i < argc; ++i) {
    std::string word = argv[i];
    auto number = [&]() -> std::optional<uint64_t> {
      if (i + 1 >= argc) return std::nullopt;
      auto value = pgdba::parse_int(argv[++i]);
      if (!value || *value < 0) return std::nullopt;
      return static_cast<uint64_t>(*value);
    };
    if (word == "--upgrade") continue;
    if (arguments.upgrade && word == "--mutate" && i + 1 < argc) {
      const auto& rules = pgdba::sim::upgrade::kRules;
      const auto rule = std::ranges::find(rules, std::string_view(argv[++i]), &pgdba::sim::upgrade::Rule::name);
      if (rule == rules.end()) return false;
      arguments.upgrade_rules.*(rule->flag) = false;
    } else if (arguments.upgrade && !word.starts_with("--seed") && word != "--first" && word != "--jobs" && word != "--stop" && word != "--decisions") {
      return false;
    } else if (word == "--minimise") {
      arguments.minimise = true;
    } else if (word == "--safety-only") {
      arguments.options.liveness = false;
    } else if (word == "--poolers") {
      arguments.options.poolers = true;
    } else if (word == "--stop") {
      arguments.stop = true;
    } else if (word == "--decisions") {
      arguments.decisions = true;
    } else if ((word == "--mutate" || word == "--focus") && i + 1 < argc) {
      std::string rule = argv[++i];
      auto flag = pgdba::ha::find_rule(rule);
      if (auto pool = pgdba::pool::find_rule(rule); pool && word == "--mutate") {
        arguments.options.pool_rules.*(*pool) = false;
        continue;
      }
      if (word == "--focus" && pgdba::sim::is_general_focus(rule)) {
        arguments.options.focus = rule;
        continue;
      }
      if (!flag) {
        fmt::print(stderr, "no rule is called {}; --list-rules names them\n", rule);
        return false;
      }
      if (word == "--mutate") {
        arguments.options.rules.*(*flag) = false;
      } else {
        arguments.options.focus = rule;
      }
    } else if (word == "--seeds" || word == "--first" || word == "--seed" || word == "--jobs") {
      auto value = number();
      if (!value) return false;
      if (word == "--seeds") arguments.seeds = *value;
      if (word == "--first") arguments.first = *value;
      if (word == "--seed") arguments.seed = *value;
      if (word == "--jobs") arguments.jobs = static_cast<unsigned>(*value);
    } else {
      return false;
    }
  }
  return true;
}

Verdict run_one(uint64_t seed, const Options& options, std::vector<std::string>* trace = nullptr) {
  World world(seed, options);
  Verdict verdict = world.run();
  if (trace != nullptr) *trace = std::move(world.trace);
  return verdict;
}

int print_decisions(const Arguments& arguments) {
  std::vector<uint64_t> hashes(arguments.seeds);
  std::atomic<uint64_t> next{0};
  const unsigned jobs = arguments.jobs != 0 ? arguments.jobs : std::max(1u, std::thread::hardware_concurrency());
  std::vector<std::thread> threads;
  for (unsigned i = 0; i < jobs; ++i) {
    threads.emplace_back([&] {
      for (uint64_t k = next++; k < arguments.seeds; k = next++) {
        const uint64_t seed = arguments.first + k;
        hashes[k] = arguments.upgrade ? pgdba::sim::digest_of_upgrade(seed, arguments.upgrade_rules) : pgdba::sim::digest_of_run(seed, arguments.options);
      }
    });
  }
  for (std::thread& thread : threads) thread.join();
  for (uint64_t k = 0; k < arguments.seeds; ++k) fmt::print("{} {:016x}\n", arguments.first + k, hashes[k]);
  return 0;
}

std::set<size_t> minimise(uint64_t seed, Options options, const Verdict& first) {
  size_t faults = pgdba::sim::draw_plan(seed, options.focus, options.poolers).faults.size();
  for (size_t chunk = faults; chunk >= 1; chunk /= 2) {
    for (size_t begin = 0; begin < faults; begin += chunk) {
      Options fewer = options;
      for (size_t i = begin; i < std::min(begin + chunk, faults); ++i) fewer.without.insert(i);
      if (fewer.without == options.without) continue;
      Verdict verdict = run_one(seed, fewer);
      if (verdict.violation && verdict.violation->promise == first.violation->promise) options.without = fewer.without;
    }
  }
  return options.without;
}

int replay(const Arguments& arguments) {
  Options options = arguments.options;
  uint64_t seed = *arguments.seed;
  if (arguments.minimise) {
    Verdict verdict = run_one(seed, options);
    if (verdict.violation) options.without = minimise(seed, options, verdict);
  }
  options.trace = true;
  std::vector<std::string> trace;
  Verdict verdict = run_one(seed, options, &trace);
  for (const std::string& line : trace) fmt::print("{}\n", line);
  if (!verdict.violation) {
    fmt::print("seed {}: clean; {} writes acknowledged, {} primaries, settled {} ms after the last fault, {} steps, {} events\n", seed,
               verdict.acknowledged, verdict.primaries, pgdba::to_ms(verdict.settled_after), verdict.steps, verdict.events);
    return 0;
  }
  fmt::print("seed {}: violation of {} with {} faults: {}\n", seed, verdict.violation->promise, verdict.faults, verdict.violation->text);
  return 1;
}

int run_many(const Arguments& arguments) {
  unsigned jobs = arguments.jobs != 0 ? arguments.jobs : std::max(1u, std::thread::hardware_concurrency());
  std::atomic<uint64_t> next{arguments.first};
  std::atomic<uint64_t> violations{0}, waits{0}, acknowledged{0}, primaries{0}, done{0}, steps{0}, events{0};
  std::atomic<uint64_t> pooled_ok{0}, pooled_failed{0}, pooled_unknown{0}, pooled_reads{0};
  std::map<std::string, uint64_t> recoveries;
  std::mutex printing;
  uint64_t end = arguments.first + arguments.seeds;
  auto begun = std::chrono::steady_clock::now();
  auto work = [&] {
    while (true) {
      uint64_t seed = next++;
      if (seed >= end || (arguments.stop && violations > 0)) return;
      Verdict verdict = run_one(seed, arguments.options);
      ++done;
      acknowledged += verdict.acknowledged;
      primaries += static_cast<uint64_t>(verdict.primaries);
      steps += verdict.steps;
      events += verdict.events;
      if (verdict.waits) ++waits;
      pooled_ok += verdict.pooled.ok;
      pooled_failed += verdict.pooled.failed;
      pooled_unknown += verdict.pooled.unknown;
      pooled_reads += verdict.pooled.reads;
      std::lock_guard lock(printing);
      for (const auto& [outcome, count] : verdict.pooled.recoveries) recoveries[outcome] += count;
      if (!verdict.violation) continue;
      ++violations;
      fmt::print("seed {}: {} at {:.3f} s: {}\n", seed, verdict.violation->promise,
                 std::chrono::duration<double>(verdict.violation->at).count(), verdict.violation->text);
      std::fflush(stdout);
    }
  };
  std::vector<std::thread> threads;
  for (unsigned i = 0; i < jobs; ++i) threads.emplace_back(work);
  for (std::thread& thread : threads) thread.join();
  double seconds = std::chrono::duration<double>(std::chrono::steady_clock::now() - begun).count();
  fmt::print("{} seeds in {:.1f} s ({:.1f} per second): {} violations; {} wait for a person; {} writes acknowledged, {} changes of primary, {} steps, {} events\n",
             done.load(), seconds, static_cast<double>(done) / seconds, violations.load(), waits.load(), acknowledged.load(), primaries.load(), steps.load(),
             events.load());
  fmt::print("through real poolers: {} transactions ok, {} failed, {} indeterminate; {} reads\n", pooled_ok.load(), pooled_failed.load(),
             pooled_unknown.load(), pooled_reads.load());
  for (const auto& [outcome, count] : recoveries) fmt::print("recovery, {}: {}\n", outcome, count);
  return violations > 0 ? 1 : 0;
}

int run_upgrades(const Arguments& arguments) {
  const unsigned jobs = arguments.jobs != 0 ? arguments.jobs : std::max(1u, std::thread::hardware_concurrency());
  std::atomic<uint64_t> next{arguments.seed.value_or(arguments.first)}, done{0}, violations{0};
  const uint64_t end = next + (arguments.seed ? 1 : arguments.seeds);
  std::map<std::string, uint64_t> counts;
  std::mutex printing;
  const auto work = [&] {
    for (uint64_t seed = next++; seed < end && !(arguments.stop && violations > 0); seed = next++) {
      const auto report = pgdba::sim::upgrade::run(seed, arguments.upgrade_rules, arguments.seed.has_value());
      ++done;
      std::lock_guard lock(printing);
      for (const std::string& line : report.trace) fmt::print("{}\n", line);
      for (const auto& [event, count] : report.counts) counts[event] += count;
      if (report.violation.empty()) continue;
      ++violations;
      fmt::print("seed {}: {}\n", seed, report.violation);
    }
  };
  std::vector<std::thread> threads;
  for (unsigned i = 0; i < jobs; ++i) threads.emplace_back(work);
  for (std::thread& thread : threads) thread.join();
  for (const auto& [event, count] : counts) fmt::print("{:9} {}\n", count, event);
  fmt::print("{} seeds: {} violations\n", done.load(), violations.load());
  return violations > 0 ? 1 : 0;
}

}  // namespace

int main(int argc, char** argv) {
  if (argc == 2 && std::string_view(argv[1]) == "--list-rules") return list_rules();
  Arguments arguments;
  arguments.options.poolers = false;
  arguments.options.make_core = pgdba::sim::real_core();
  if (!parse(argc, argv, arguments)) {
    fmt::print(stderr, "{}", kUsage);
    return 2;
  }
  if (arguments.decisions) return print_decisions(arguments);
  if (arguments.upgrade) return run_upgrades(arguments);
  return arguments.seed ? replay(arguments) : run_many(arguments);
}
