// The poolers and their clients together, and the judge of what clients are told.
#include "world.h"

namespace pgdba::sim {

Pooled::Pooled(World& world) : message_faults(world), world_(world) {
  const Plan& plan = world.plan;
  pool::Settings settings;
  settings.pool_mode = pool::PoolMode::transaction;
  settings.default_pool_size = plan.pool_size;
  settings.max_prepared_statements = plan.pool_statements;
  settings.server_connect_timeout = std::chrono::seconds(5);
  settings.server_check_delay = plan.pool_checks ? std::chrono::milliseconds(300) : std::chrono::seconds(30);
  settings.server_lifetime = plan.pool_checks ? std::chrono::seconds(5) : std::chrono::seconds(3600);
  settings.query_wait_timeout = std::chrono::duration_cast<pool::Micros>(plan.pool_wait);
  settings.refresh_statements = plan.pool_checks;
  settings.transaction_recovery = plan.recovery;
  settings.rules = world.options.pool_rules;
  for (int i = 0; i < plan.poolers; ++i) poolers_.push_back(std::make_unique<SimPooler>(world, i, settings));
  for (int i = 0; i < plan.pooled_writers; ++i) clients_.push_back(std::make_unique<PooledClient>(world, *this, i, false));
  for (int i = 0; i < plan.pooled_readers; ++i) clients_.push_back(std::make_unique<PooledClient>(world, *this, plan.pooled_writers + i, true));
}

void Pooled::start() {
  for (const auto& pooler : poolers_) pooler->start();
  if (world_.plan.logical_consumer) consumer_.connect();
  for (int i = 0; i < world_.plan.current_readers; ++i) current_readers_.emplace_back(world_).connect();
  for (const auto& client : clients_) {
    world_.events.after(draw(world_.pooled_random, 0ms, 200ms), [each = client.get()] { each->start(); });
  }
}

void Pooled::etcd_event() {
  for (const auto& pooler : poolers_) pooler->etcd_event();
}

void Pooled::heal() {
  for (const auto& pooler : poolers_) pooler->thaw();
}

bool Pooled::served(Time since, std::string* missing) const {
  for (const auto& client : clients_) {
    if (client->last_served() > since) continue;
    if (missing != nullptr) {
      *missing = "not served: " + client->summary();
      for (const auto& pooler : poolers_) *missing += "\n    " + pooler->summary();
    }
    return false;
  }
  return true;
}

bool Pooled::recovers() const { return world_.plan.recovery != pool::RecoveryMode::off; }

bool Pooled::is_on_newest(const Attempt& attempt) const {
  const int newest = world_.checkers.newest();
  return newest >= 0 && holds(world_.records, world_.node(newest).pg.dir.wal, attempt.record);
}

void Pooled::written(const std::vector<std::string>& tags, RecordId record, int member) {
  const Checkers& checkers = world_.checkers;
  const Postgres& pg = world_.node(member).pg;
  for (const std::string& tag : tags) {
    Known& known = tags_[tag];
    for (const Attempt& earlier : known.attempts) {
      if (recovers() && !holds(world_.records, pg.dir.wal, earlier.record)) continue;
      world_.checkers.violate("bytes", fmt::format("{} is executed a second time, by {}", tag, world_.name(member)));
    }
    const bool late = checkers.newest() >= 0 && checkers.newest() != member && pg.loaded().term < checkers.newest_term();
    known.attempts.push_back({record, member, pg.server.life(), late});
    if (known.denied) failed_writes_.push_back(tag);
  }
  check_failed_writes();
}

// Runs with every commit, and therefore on every later primary.
void Pooled::check_failed_writes() {
  for (const std::string& tag : failed_writes_) {
    for (const Attempt& attempt : tags_[tag].attempts) {
      if (recovers() && !is_on_newest(attempt)) continue;
      world_.checkers.violate("bytes", fmt::format("{} was reported as failed, and {} has written it", tag, world_.name(attempt.member)));
    }
  }
}

void Pooled::read_value(const std::string& tag, const std::string& value) {
  if (values_.try_emplace(tag, value).first->second == value) return;
  world_.checkers.violate("bytes", fmt::format("the transaction of {} commits after reading another value than its client received", tag));
}

void Pooled::told_ok(const std::string& tag) {
  const std::vector<Attempt>& attempts = tags_[tag].attempts;
  const Records& records = world_.records;
  const int newest = world_.checkers.newest();
  for (const Attempt& attempt : attempts) {
    // A commit that a later start has recovered must now survive like an acknowledged one.
    const bool earlier_start = attempt.member != newest || attempt.server_life != world_.node(newest).pg.server.life();
    if (recovers() && earlier_start && is_on_newest(attempt)) world_.checkers.on_acknowledged(attempt.record, newest);
  }
  const auto found = std::ranges::find_if(attempts, [&](const Attempt& each) { return records[each.record].acknowledged; });
  if (found == attempts.end()) {
    // A suspended pooler can deliver the server's reply after the operator has discarded the write.
    if (std::ranges::any_of(attempts, [&](const Attempt& each) { return records[each.record].discarded; })) return;
    world_.checkers.violate("A", fmt::format("the client of {} was told that it is committed, and {}", tag,
                                             attempts.empty() ? "no server has executed it" : "no server had said so"));
    return;
  }
  const Attempt& known = *found;
  if (newest < 0 || newest == known.member) return;
  const DataDirectory& dir = world_.node(newest).pg.dir;
  if (dir.kind != model::DataDir::present || holds(records, dir.wal, known.record)) return;
  // In asynchronous mode, and by a fault that destroys data, a write may be lost between its answer's leaving and its arrival.
  if (!world_.checkers.counts_copies() && !known.late) return;
  world_.checkers.violate("B", fmt::format("{}, written by {}{}, is told to be committed, and {} of term {} lacks it", tag, world_.name(known.member),
                                           known.late ? " after a newer term had a primary" : "", world_.name(newest), world_.checkers.newest_term()));
}

void Pooled::told_failed(const std::string& tag, const std::string& why) {
  Known& known = tags_[tag];
  known.denied = true;
  if (known.attempts.empty()) return;
  world_.note("{} has a commit record, and is reported as failed: {}", tag, why);
  failed_writes_.push_back(tag);
  check_failed_writes();
}

}  // namespace pgdba::sim
