#include "pooler/cluster/registration.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "base/version.h"
#include "net/log.h"
#include "pool/servers/cluster_state.h"
#include "wire/cluster_json.h"

namespace pgdba::pooler {

namespace {

constexpr Duration kDrainPoll = 5ms;
constexpr Duration kCountEvery = 2s;            // each write of the key wakes all agents
constexpr Duration kNameBlockersEvery = 250ms;  // an ordinary drain is over before the first time

// Waits for an answer that the workers give on one of their threads.
template <class T>
Task<T> from_workers(net::Loop* loop, std::function<void(std::function<void(T)>)> ask) {
  struct Shared {
    explicit Shared(net::Loop& owner) : done(owner) {}
    net::Event done;
    std::optional<T> value;
  };
  auto shared = std::make_shared<Shared>(*loop);
  ask([shared, loop](const T& answer) {
    loop->post([shared, answer] {
      shared->value = answer;
      shared->done.notify();
    });
  });
  while (!shared->value) co_await shared->done.wait_for(1s);
  co_return *shared->value;
}

}  // namespace

PoolerRegistration::PoolerRegistration(net::Loop& loop, ClusterSource& source, const LeaderWatch::Options& options,
                                       LeaderWatch::AskLoad ask_load, std::function<Situation()> situation)
    : loop_(loop),
      source_(source),
      options_(options),
      ask_load_(std::move(ask_load)),
      situation_(std::move(situation)) {}

void PoolerRegistration::restart_drain_clock() {
  blockers_ = {loop_.now(), loop_.after(kNameBlockersEvery), {}};
}

void PoolerRegistration::config_applied(model::Revision revision) {
  applied_revision_ = revision;
  wake();
}

// When the clients that still block the switchover are disconnected; never, unless the operator asked for it.
BootTime PoolerRegistration::terminate_at() const {
  const model::ClusterView* view = source_.view();
  if (view == nullptr || !view->failover || !view->failover->value.terminate_clients) return BootTime::max();
  // A request for a later time is not the cause of this switchover.
  if (view->failover->value.scheduled_at > loop_.wall_now()) return BootTime::max();
  int64_t drain_ms = 0;
  for (const auto& [name, pooler] : view->poolers) drain_ms = std::max(drain_ms, pooler.value.drain_ms);
  return blockers_.holding_since + pool::terminate_after(std::chrono::milliseconds(drain_ms));
}

Task<void> PoolerRegistration::look_at_blockers() {
  const BootTime terminate_from = terminate_at();
  const bool terminate = loop_.now() >= terminate_from;
  if (!options_.find_blockers || loop_.now() < blockers_.next_look) co_return;
  blockers_.next_look = std::min(loop_.after(kNameBlockersEvery), terminate ? BootTime::max() : terminate_from);
  std::function<void(std::function<void(std::string)>)> ask = std::bind_front(options_.find_blockers, terminate);
  std::string names = co_await from_workers<std::string>(&loop_, std::move(ask));
  if (terminate && !names.empty()) log::warning("pooler", "interrupted for the switchover: {}", names);
  blockers_.names = std::move(names);
}

// For the agents' page and the other poolers. Nothing waits for the answer.
Task<void> PoolerRegistration::count_clients() {
  for (;;) {
    co_await loop_.sleep_for(kCountEvery);
    ask_load_([into = counted_](LeaderWatch::Load answer) {
      into->clients = answer.clients;
      into->waiting = answer.waiting;
    });
    co_await loop_.sleep_for(50ms);
    wake();
  }
}

// Returns false unless the key is known to be written.
Task<bool> PoolerRegistration::write(model::PoolerRecord wanted) {
  const model::Revision revision = applied_revision_;
  wire::JsonValue settings = options_.published.report;
  wire::JsonValue value = wire::parse_json_value(wire::format_pooler(wanted)).value_or(wire::JsonValue());
  value.set("config_revision", revision).set("settings", settings);
  const auto result = co_await source_.write(wire::format_json_value(value, JsonStyle::compact), record_revision_);
  if (!result) co_return false;
  // If an earlier write was applied after all, or the key has expired, the next attempt has the right revision.
  record_revision_ = result->revision;
  if (!result->written) co_return false;
  record_ = wanted;
  reported_revision_ = revision;
  reported_settings_ = std::move(settings);
  options_.registered();
  co_return true;
}

// Obtains or renews the lease of the key. Returns false if there is none.
Task<bool> PoolerRegistration::hold_lease(Duration ttl) {
  // The ttl is not known until a new cluster has its configuration.
  if (!registered_ || (granted_ttl_ != ttl && situation_().drain_revision == 0)) {
    const auto granted = co_await source_.begin_registration(ttl);
    if (!granted) {
      co_await loop_.sleep_for(500ms);
      co_return false;
    }
    registered_ = true;
    granted_ttl_ = ttl;
    record_revision_ = 0;
    renewed_ = loop_.now();
    record_.state = model::PoolerRecord::State::holding;  // so that the first record is written
  }
  if (loop_.now() - renewed_ > ttl / 4) {
    const auto alive = co_await source_.renew_registration();
    if (alive) registered_ = *alive;
    if (alive && *alive) renewed_ = loop_.now();
  }
  co_return registered_;
}

Task<void> PoolerRegistration::register_and_drain() {
  while (!situation_().known) co_await loop_.sleep_for(20ms);
  for (;;) {
    // With the cluster's ttl, an agent waits for a killed pooler no longer than for another member.
    const Duration lease_ttl = std::max<Duration>(situation_().ttl, 2s);
    if (!co_await hold_lease(lease_ttl)) continue;
    model::PoolerRecord wanted;
    wanted.term = situation_().term;
    const model::Revision holding_for = situation_().drain_revision;
    pool::Part part = pool::part_of(holding_for, 0);
    if (holding_for != 0) {
      // The workers have been told to hold, so they answer after that.
      const auto load = co_await from_workers<LeaderWatch::Load>(&loop_, ask_load_);
      if (load.in_flight > 0) {
        co_await look_at_blockers();
        wanted.blocked_by = blockers_.names;
      }
      wanted.held = load.held;
      wanted.in_flight = load.in_flight;
      part = pool::part_of(holding_for, load.in_flight);
      if (situation_().drain_revision != holding_for) continue;
    }
    wanted.state = static_cast<model::PoolerRecord::State>(part);
    if (const auto& drain = options_.published.drain) wanted.drain_ms = std::max<int64_t>(1, to_ms(*drain));
    wanted.checks_lease = situation_().checks_lease;
    wanted.version = kVersion;
    wanted.clients = counted_->clients;
    wanted.waiting = counted_->waiting;
    const bool recounted = holding_for == 0 && (record_.clients != wanted.clients || record_.waiting != wanted.waiting);
    // Counts get one attempt: a full etcd must not be asked fifty times a second for their sake.
    record_.clients = wanted.clients;
    record_.waiting = wanted.waiting;
    const bool reconfigured =
        reported_revision_ != applied_revision_ || reported_settings_ != options_.published.report;
    if (recounted || reconfigured || record_.drain_ms != wanted.drain_ms || record_.blocked_by != wanted.blocked_by ||
        record_.checks_lease != wanted.checks_lease ||
        pool::must_write(record_revision_, static_cast<pool::Part>(record_.state), static_cast<uint64_t>(record_.term),
                         part, static_cast<uint64_t>(wanted.term), holding_for)) {
      if (!co_await write(wanted)) co_await loop_.sleep_for(20ms);
      continue;
    }
    const bool polls = situation_().switchover || part == pool::Part::holding;
    co_await news_.wait_for(polls ? kDrainPoll : lease_ttl / 8);
  }
}

Task<void> PoolerRegistration::leave() {
  if (!registered_) co_return;
  const auto revoked = co_await source_.end_registration();
  if (!revoked)
    log::warning("pooler", "could not remove the pooler's registration, which will expire with its lease: {}",
                 revoked.error().text);
}

}  // namespace pgdba::pooler
