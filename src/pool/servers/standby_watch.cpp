#include "pool/servers/standby_watch.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "wire/pg_build.h"
#include "wire/pg_parse.h"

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

StandbyWatch::~StandbyWatch() {
  observers_.clear_and_dispose([](Server* observer) { delete observer; });
}

void StandbyWatch::progress() {
  for (Server& observer : observers_) {
    if (!observer.closing() && observer.observer->ready) check_observer(observer);
  }
  for (Server& consumer : consumers_) {
    if (is_waiting(consumer)) serve(consumer);
  }
}

void StandbyWatch::check_observer(Server& observer) {
  const Observer& state = *observer.observer;
  if (state.running) {
    if (over(state.used_at, now(), settings_.server_connect_timeout)) observer.close("server does not answer");
    return;
  }
  const Pool& pool = *observer.pool;
  const bool obstructs = pool.paused || context_.paused || now() < pool.times.makes_way_until;
  if (!obstructs && !over(state.used_at, now(), kObserverIdleTimeout)) return;
  if (std::ranges::none_of(consumers_, [&](const Server& each) { return is_beside(each, observer); }))
    observer.close("no logical consumer needs it");
}

void StandbyWatch::serve(Server& consumer) {
  WithheldChanges& changes = *consumer.changes;
  if (over(changes.known_at, now(), inquiry_limit(settings_)))
    return give_up_on_position(consumer, changes.problem.empty() ? "timeout" : changes.problem);
  const auto found = std::ranges::find_if(observers_, [&](const Server& each) { return is_beside(each, consumer); });
  if (found != observers_.end()) {
    if (found->observer->ready && !found->observer->running && !found->closing()) begin_sample(*found);
    return;
  }
  if (now() < changes.retry_at) return;
  changes.retry_at = now() + helper_retry_delay(changes.attempts++);
  Server& observer = use<Connector>().add_server(*consumer.pool);
  observer.beyond_limits = true;
  observer.observer = std::make_unique<Observer>();
  observer.member = consumer.member;
  observers_.push_back(observer);
  host_.connect(observer);
}

void StandbyWatch::logged_in(Server& observer) {
  Pool& pool = *observer.pool;
  observer.unlink();
  observer.observer->ready = true;
  observer.observer->used_at = observer.context->now;
  --pool.servers;
  ++pool.observers;
}

// A server that shuts down accepts no connection, and waits until its streams have confirmed everything.
void StandbyWatch::login_failed(const Server& observer, std::string_view why) {
  const std::optional<Failure>& failure = observer.pool->failure;
  for (Server& consumer : consumers_) {
    if (!is_waiting(consumer) || !is_beside(consumer, observer)) continue;
    consumer.changes->problem = failure ? failure->text : why;
    if (consumer.changes->streaming) give_up_on_position(consumer, consumer.changes->problem);
  }
}

void StandbyWatch::close(Server& observer, std::string_view why) {
  host_.log(LogLevel::info, &observer, fmt::format("closing because: {}", why));
  for (Server& consumer : consumers_) {
    if (is_beside(consumer, observer)) consumer.changes->problem = why;
  }
  std::string terminate;
  wire::append_terminate(terminate);
  const Slice slice{terminate.data(), terminate.size()};
  host_.send(observer, {&slice, 1});
  host_.close(observer);
  --observer.pool->observers;
  use<Registry>().free_later(observer);
  use<Registry>().notify_server_closed();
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
  if (over(state.used_at, now(), kLongestPause)) state.pauses = 0;
  const std::chrono::milliseconds pause{(1 << std::min(state.pauses, kMostPauseDoublings)) / 2};
  state = {.ready = true,
           .running = true,
           .pauses = std::min(state.pauses + 1, kMostPauseDoublings),
           .used_at = now(),
           .rows = {}};
  std::string query;
  wire::append_query(query, standby_sample_sql(pids, stalled ? kStalledPause : pause));
  observer.send(query);
}

size_t StandbyWatch::responses(Server& observer, std::string_view in) {
  size_t done = 0;
  wire::Message message;
  while (!observer.closing()) {
    const wire::Scan scan = wire::read_message(in.substr(done), message, kMaxSeen);
    if (scan == wire::Scan::incomplete) return done;
    if (scan == wire::Scan::invalid) {
      observer.close("server sent an invalid message");
    } else if (message.type == wire::backend::error_response) {
      observer.close(wire::parse_error_response(message.body).value_or(wire::ErrorFields{}).message);
    } else if (message.type == wire::backend::ready_for_query) {
      end_sample(observer);
    } else if (message.type == wire::backend::data_row) {
      std::vector<std::string>& row = observer.observer->rows.emplace_back();
      for (const wire::Value& value : wire::parse_data_row(message.body).value_or(std::vector<wire::Value>{}))
        row.emplace_back(value.value_or(""));
    }
    done += message.size();
  }
  return in.size();
}

void StandbyWatch::end_sample(Server& observer) {
  Observer& state = *observer.observer;
  const std::optional<StandbySample> sample = read_standby_sample(state.rows);
  if (!std::exchange(state.running, false) || !sample) return observer.close("server sent an unexpected message");
  state.used_at = now();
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
