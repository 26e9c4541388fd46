#include "digest.h"

#include <fmt/format.h>

#include "etcd_keys.h"
#include "sim/upgrade/run.h"

namespace pgdba::sim {

namespace {

// FNV-1a.
class Digest {
 public:
  void add(std::string_view text) {
    for (const char each : text) add_number(static_cast<unsigned char>(each));
  }
  template <class... Numbers>
  void add_numbers(Numbers... numbers) {
    (add_number(static_cast<uint64_t>(numbers)), ...);
  }
  [[nodiscard]] uint64_t value() const { return value_; }

 private:
  void add_number(uint64_t number) { value_ = (value_ ^ number) * 0x100000001b3ULL; }

  uint64_t value_ = 0xcbf29ce484222325ULL;
};

int64_t ticks(std::optional<BootTime> time) {
  return time ? time->time_since_epoch().count() : -1;
}

class DigestedCore : public RealCore {
 public:
  DigestedCore(const ha::Self& self, const ha::Rules& rules, Digest& digest) : RealCore(self, rules), digest_(digest) {}

  ha::Decision step(const ha::View& view) override {
    ha::Decision decision = RealCore::step(view);
    for (const ha::Action& action : decision.actions) {
      digest_.add(describe(action));
      if (const auto* txn = std::get_if<ha::Txn>(&action.body)) add(*txn);
    }
    digest_.add(decision.state);
    for (const model::Condition& condition : decision.conditions) digest_.add(condition.text);
    digest_.add_numbers(ticks(decision.wake_at), decision.observe_every.count(), decision.situation);
    const ha::Core::Status now = status(view.now);
    digest_.add_numbers(now.leader, ticks(now.deadline), ticks(now.supported_until), now.term, now.frozen,
                        now.cannot_reach_leader, now.failsafe_active, now.failsafe_consent.count(), now.role);
    return decision;
  }

 private:
  void add(const ha::Txn& txn) {
    for (const ha::Compare& compare : txn.compares) digest_.add_numbers(compare.key.kind, compare.what, compare.value);
    for (const ha::Write& put : txn.puts) {
      if (const auto* value = std::get_if<ha::Value>(&put.value)) digest_.add(describe(*value));
    }
  }

  Digest& digest_;
};

}  // namespace

uint64_t digest_of_run(uint64_t seed, Options options) {
  Digest digest;
  options.make_core = [&](const ha::Self& self, const ha::Rules& rules) {
    return std::make_unique<DigestedCore>(self, rules, digest);
  };
  options.on_bytes_sent = [&](std::string_view bytes) { digest.add(bytes); };
  const Verdict verdict = World(seed, options).run();
  digest.add_numbers(verdict.violation.has_value(), verdict.acknowledged, verdict.steps, verdict.events,
                     verdict.pooled.ok, verdict.pooled.failed, verdict.pooled.unknown, verdict.pooled.reads);
  return digest.value();
}

uint64_t digest_of_upgrade(uint64_t seed, const ha::UpgradeRules& rules) {
  Digest digest;
  for (const std::string& line : upgrade::run(seed, rules, true).trace) digest.add(line);
  return digest.value();
}

}  // namespace pgdba::sim
