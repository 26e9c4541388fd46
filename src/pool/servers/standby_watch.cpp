#include "pool/servers/standby_watch.h"

#include <fmt/format.h>

#include <algorithm>

#include "wire/pg_build.h"

namespace pgdba::pool {

namespace {

// Consecutive samples pause for twice as long each time. One of them clears all output of the last pause.
constexpr int kMostPauseDoublings = 3;
constexpr std::chrono::milliseconds kLongestPause{1 << kMostPauseDoublings}, kStalledPause{100};
constexpr Micros kStalledAfter = 1s, kObserverIdleTimeout = 3s;

bool is_waiting(const Server& consumer) {
  return !consumer.closing() && consumer.client != nullptr && consumer.changes->waiting;
}

void give_up_on_position(Server& consumer, std::string_view why) {
  const std::string text = fmt::format("could not read the WAL position of the synchronous standbys: {}", why);
  consumer.client->close({.sqlstate = "08006", .text = text});
}

}  // namespace

void StandbyWatch::progress() {
  for (Server& observer : observers_) {
    if (!observer.closing() && observer.observer->idle()) check_observer(observer);
  }
  for (Server& consumer : consumers_) {
    if (is_waiting(consumer)) serve(consumer);
  }
}

void StandbyWatch::check_observer(Server& observer) {
  if (!Observers::obstructs(observer) && !over(observer.observer->answered_at, now(), kObserverIdleTimeout)) return;
  if (std::ranges::none_of(consumers_, [&](const Server& each) { return is_beside(each, observer); }))
    observer.close("no logical consumer needs it");
}

void StandbyWatch::serve(Server& consumer) {
  WithheldChanges& changes = *consumer.changes;
  if (over(changes.known_at, now(), inquiry_limit(settings_)))
    return give_up_on_position(consumer, changes.problem.empty() ? "timeout" : changes.problem);
  const auto found = std::ranges::find_if(observers_, [&](const Server& each) { return is_beside(each, consumer); });
  if (found != observers_.end()) {
    if (found->observer->idle() && !found->closing()) begin_sample(*found);
    return;
  }
  if (now() < changes.retry_at) return;
  changes.retry_at = now() + helper_retry_delay(changes.attempts++);
  Pool& pool = *consumer.pool;
  observers_.push_back(use<Observers>().open(pool, consumer.member, *this, pool.database->route == Route::primary));
}

// A server that shuts down accepts no connection, and waits until its streams have confirmed everything.
void StandbyWatch::closed(const Server& observer, std::string_view why) {
  for (Server& consumer : consumers_) {
    if (!is_waiting(consumer) || !is_beside(consumer, observer)) continue;
    consumer.changes->problem = why;
    if (consumer.changes->streaming && !observer.observer->ready) give_up_on_position(consumer, why);
  }
}

void StandbyWatch::begin_sample(Server& observer) {
  Observer& state = *observer.observer;
  std::string pids;
  bool stalled = true;
  for (Server& consumer : consumers_) {
    if (!is_waiting(consumer) || !is_beside(consumer, observer)) continue;
    consumer.changes->observer = observer.id;
    consumer.changes->sampled = consumer.received;
    stalled = stalled && over(consumer.changes->waits_since, now(), kStalledAfter);
    pids += (pids.empty() ? "" : ",") + std::to_string(consumer.key.pid);
  }
  state.queries = over(state.answered_at, now(), kLongestPause) ? 0 : std::min(state.queries + 1, kMostPauseDoublings);
  const std::chrono::milliseconds pause{(1 << state.queries) / 2};
  std::string query;
  wire::append_query(query, standby_sample_sql(pids, stalled ? kStalledPause : pause));
  Observers::ask(observer, query);
}

void StandbyWatch::answered(Server& observer) {
  const std::optional<StandbySample> sample = read_standby_sample(observer.observer->rows);
  if (!sample) return observer.close("server sent an unexpected message");
  for (Server& consumer : consumers_) {
    if (!is_waiting(consumer) || consumer.changes->observer != observer.id) continue;
    consumer.changes->observer = 0;
    // Behind another pooler, a backend cannot be found.
    const bool needs_no_proof = consumer.key.pid > kLastBackendPid && sample->replicated == kEndOfWal;
    if (needs_no_proof || std::ranges::contains(sample->pids, int64_t{consumer.key.pid}))
      apply(*sample, consumer);
    else
      observer.close("a second connection to this address does not lead to the same PostgreSQL server");
  }
}

void StandbyWatch::apply(const StandbySample& sample, Server& consumer) {
  WithheldChanges& changes = *consumer.changes;
  auto& marks = changes.marks;
  if (!marks.empty() && marks.back().position == sample.flushed)
    marks.back().offset = changes.sampled;
  else if (marks.empty() || marks.back().offset != changes.sampled)
    marks.push_back({changes.sampled, sample.flushed});
  const uint64_t before = changes.cleared;
  for (; !marks.empty() && marks.front().position <= sample.replicated; marks.pop_front())
    changes.cleared = marks.front().offset;
  changes.attempts = 0;
  changes.retry_at = 0;
  changes.problem.clear();
  if (changes.cleared != before) {
    changes.waits_since = changes.known_at = now();
    consumer.pace(*consumer.client);
    consumer.resume();
  } else if (sample.unreadable.empty()) {
    changes.known_at = now();
  } else {
    changes.problem = fmt::format(R"(standby "{}" uses no replication slot; grant pg_read_all_stats to role "{}")",
                                  sample.unreadable, consumer.pool->user);
  }
}

}  // namespace pgdba::pool
