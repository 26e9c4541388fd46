// The course of a run, its clients, and the checks at its end.
#include "sim/upgrade/cluster.h"

namespace pgdba::sim::upgrade {

Report run(uint64_t seed, ha::UpgradeRules rules, bool trace) {
  return Cluster(seed, rules, trace).run();
}

Cluster::Cluster(uint64_t seed, ha::UpgradeRules rules, bool trace) : random_(seed), rules_(rules), trace_(trace) {
  members_.resize(random_.chance(0.3) ? 3 : 1 + random_.below(5));
  const bool synchronous = random_.chance(0.7);
  config_.synchronous_mode = synchronous ? model::SyncMode::quorum : model::SyncMode::off;
  config_.synchronous_node_count = random_.chance(0.8) ? 1 : 2;
  replica_lease_ = synchronous && random_.chance(0.5);
  fault_rate_ = 0.04 * static_cast<double>(random_.between(1, 10));
  may_lose_disk_ = random_.chance(0.4);
  may_lose_etcd_ = !may_lose_disk_ && random_.chance(0.6);
  char name = 'a';
  for (Member& member : members_) {
    member.name.push_back(name++);
    member.can_sync = random_.chance(0.9);
    member.disk.data.system = "original";
    member.disk.data.major = kFirstMajor;
    member.disk.data.inodes = next_id_++;
    start_agent(member);
  }
  note("cluster",
       fmt::format("{} members, synchronous: {}, replica lease: {}", members_.size(), synchronous, replica_lease_));
  recreate_keys(members_.front());
}

Report Cluster::run() {
  for (Member& member : members_) {
    repeat(100ms, [this, &member] { step_agent(member); });
    repeat(400ms, [this, &member] { write_row(member); });
  }
  repeat(200ms, [this] {
    expire_leases();
    step_pooler();
    step_operator();
  });
  repeat(1s, [this] { maybe_fail(0.3); });
  const Time end = draw(random_, 5s, 60s);
  while (report_.violation.empty() && events_.run_next(end)) {
  }
  note("cluster", "the faults stop");
  faults_stopped_ = true;
  attempts_left_ = 0;
  settle();
  if (commits_ == 0) {
    attempts_left_ = 1;
    settle();
    require(commits_ > 0, "cluster", "an upgrade failed without a fault");
  }
  for (const Member& member : members_)
    require(member.disk.data.has(acknowledged_), member.name, "lacks acknowledged writes at the end");
  return std::move(report_);
}

void Cluster::repeat(Duration interval, Events::Fn action) {
  events_.after(draw(random_, interval / 2, interval * 3 / 2), [this, interval, action = std::move(action)]() mutable {
    action();
    repeat(interval, std::move(action));
  });
}

void Cluster::step_pooler() {
  using State = model::PoolerRecord::State;
  if (now() < pooler_cut_until_) return;
  const auto key = etcd_->upgrade;
  const bool asked = key && !key->value.announced;
  model::PoolerRecord record;
  if (hold_.follow(asked ? key->mod : 0, asked ? key->value.hold_ms : 0, to_ms(now()) * 1000) != 0)
    record.state = now() < pooler_busy_until_ ? State::holding : State::drained;
  if (!etcd_->poolers.empty() && etcd_->poolers.begin()->second.value == record) return;
  Keys& keys = change_keys();
  keys.poolers["pooler"] = keys.keyed(record);
}

// Direct connections write regardless of the pooler's hold.
void Cluster::write_row(Member& primary) {
  if (!serves(primary) || next_row_ == acknowledged_.size()) return;
  const size_t row = next_row_++;
  Directory& data = primary.disk.data;
  data.logged.set(row);
  data.wal_end = Lsn{next_id_++};
  replicate(primary);
  if (etcd_->sync && etcd_->names(data)) {
    for (const std::string& name : etcd_->sync->value.standbys) {
      if (!streams(named(name), primary)) return;
    }
  }
  require(data.system == current_system_, primary.name, "acknowledged a write on an abandoned version");
  acknowledged_.set(row);
  systems_[data.system].acknowledged.set(row);
}

void Cluster::check_copy_remains(const Member& member) {
  const auto has_copy = [&](const Member& each) {
    return each.disk.data.has(acknowledged_) || each.disk.staged.has(acknowledged_);
  };
  require(std::ranges::any_of(members_, has_copy), member.name, "deleted the last copy of a write");
}

std::string Cluster::unsettled() const {
  if (attempts_left_ > 0 || (etcd_->record && etcd_->record->open())) return "the upgrade does not end";
  const auto primary = std::ranges::find_if(members_, [&](const Member& member) { return serves(member); });
  if (primary == members_.end() || revision_of(etcd_->leader) != primary->lock) return "there is no primary";
  if (hold_.holding_for() != 0 || (etcd_->record && etcd_->record->hold != Duration{})) return "clients are held";
  for (const Member& member : members_) {
    if (!member.runs_core() || member.disk.mark.stage != Stage::none) return member.name + " is still upgrading";
    if (&member != &*primary && !streams(member, *primary)) return member.name + " does not stream";
    if (!member.disk.staged.system.empty() || !member.disk.retired.system.empty())
      return member.name + " has a leftover directory";
    if (now() < std::max({member.stale_until, member.cut_until, member.slow_until, member.lags_until,
                          member.fails_until, pooler_busy_until_}))
      return "a fault is still in effect";
  }
  return {};
}

// The cluster must stay settled for longer than a transaction can be delayed.
void Cluster::settle() {
  std::string problem;
  for (int second = 1, stable = 0; stable < 6 && report_.violation.empty(); ++second) {
    for (const Time until = now() + 1s; report_.violation.empty() && events_.run_next(until);) {
    }
    problem = unsettled();
    stable = problem.empty() ? stable + 1 : 0;
    if (stable == 0 && second % 60 == 0) repair();
    require(stable > 0 || second < 200, "liveness", problem);
  }
}

void Cluster::require(bool condition, std::string_view who, std::string_view violation) {
  if (!condition && report_.violation.empty()) report_.violation = fmt::format("{}: {}", who, violation);
}

void Cluster::note(std::string_view who, std::string_view text) {
  if (trace_ && report_.violation.empty())
    report_.trace.push_back(fmt::format("{:8.3f} {}: {}", std::chrono::duration<double>(now()).count(), who, text));
}

void Cluster::count(std::string_view who, const std::string& event) {
  ++report_.counts[event];
  note(who, event);
}

}  // namespace pgdba::sim::upgrade
