#include "pool/servers/read_positions.h"

#include <algorithm>
#include <charconv>
#include <utility>

#include "pool/pools/routed_reads.h"
#include "wire/pg_build.h"
#include "wire/pg_writer.h"

namespace pgdba::pool {

namespace {

constexpr Micros kBetweenKeptSamples = 100ms, kBetweenUnchangedPolls = 1ms;
constexpr size_t kMostSamples = 4096;
constexpr Micros kLongestIdleObserver = 60s, kLongestObserverOfUnusedPool = 10s, kSamplingResumes = 5s;

}  // namespace

bool ReadPositions::leader_serves() const {
  return !is_held(route(Route::primary), context_);
}

void ReadPositions::follow_term() {
  if (term_ == route(Route::primary).term || (!settings_.rules.sample_in_term && leader_.observer != nullptr)) return;
  term_ = route(Route::primary).term;
  samples_.clear();
  close(leader_, "the primary has moved");
  leader_.attempts = 0;
  leader_.retry_at = 0;
}

void ReadPositions::begin(Client& client, Micros staleness) const {
  ClientRead& read = client.read;
  read.bounded = true;
  read.staleness = staleness;
  read.since = now();
  read.next_sample = requested_ + (settings_.rules.sample_after_arrival ? 1 : 0);
  read.sample = 0;
  read.behind_since = 0;
}

void ReadPositions::wait(Client& client) {
  client.unlink();
  if (client.server == nullptr) client.state = ClientState::waiting;
  client.want_input(false);
  waiting_.push_back(client);
}

// The oldest sample that suffices asks the least of a replica.
bool ReadPositions::resolve(Client& client) {
  follow_term();
  ClientRead& read = client.read;
  if (read.sample != 0 && read.term == term_) return true;
  const bool tolerant = read.staleness.count() > 0;
  const auto sample = std::ranges::partition_point(samples_, [&](const Sample& each) {
    return each.number < read.next_sample && (!tolerant || read.since - each.asked_at > read.staleness.count());
  });
  if (sample == samples_.end()) {
    want_sample(*client.pool);
    return false;
  }
  if (tolerant && over(samples_.back().asked_at, now(), read.staleness / 4)) want_sample(*client.pool);
  read.sample = sample->number;
  read.term = term_;
  read.position = sample->position;
  return true;
}

bool ReadPositions::has_position(const std::string& member, const Client& client) {
  if (member == route(Route::primary).leader) return true;
  Replica& replica = replicas_[member];
  const bool has = replica.timeline == timeline_ && replica.position >= client.read.position;
  // Otherwise a later read would wait for the position that the newest sample requires.
  const bool outdated = !has || (!samples_.empty() && replica.position < samples_.back().position);
  if ((!has && !replica.behind) || (outdated && over(replica.asked_at, now(), kWaitForReplica)))
    want(replica, home_of(client));
  return has;
}

// A replica that has restarted replays from its last restartpoint, and its observer may not have noticed yet.
bool ReadPositions::admits(const Server& server, const Client& client) {
  follow_term();
  if (client.read.sample == 0 || client.read.term != term_ || samples_.empty()) return false;
  if (server.member == route(Route::primary).leader) return server.pool->database->primary_fallback;
  Replica& replica = replicas_[server.member];
  if (replica.observer != nullptr && replica.observer->address != server.address)
    close(replica, "its member has another address");
  if (replica.asked_at <= server.logged_in_at) replica.position = {};
  return has_position(server.member, client);
}

void ReadPositions::mark_behind(const std::string& member) {
  Replica& replica = replicas_[member];
  if (!std::exchange(replica.behind, true) && !samples_.empty()) replica.target = samples_.back().position;
}

bool ReadPositions::is_connecting(const std::string& member) const {
  const Replica& replica = replicas_.at(member);
  return replica.attempts == 0 && (replica.observer == nullptr || replica.observer->observer->queries == 0);
}

bool ReadPositions::is_behind(const std::string& member, Pool& asking) {
  const auto found = replicas_.find(member);
  if (found == replicas_.end() || !found->second.behind) return false;
  if (over(found->second.asked_at, now(), kWaitForReplica)) want(found->second, asking);
  return true;
}

TimePoint ReadPositions::without_sample_since() const {
  const TimePoint held_since = leader_serves() ? 0 : route(Route::primary).held_since;
  return held_since == 0 || unanswered_since_ == 0 ? std::max(held_since, unanswered_since_)
                                                   : std::min(held_since, unanswered_since_);
}

// A role may be unable to connect to this member, so the next attempt prefers another pool.
void ReadPositions::want(Source& source, Pool& pool) {
  if (source.wanted_by == nullptr || source.wanted_by == source.failed_for) source.wanted_by = &pool;
  wanted_ = true;
}

void ReadPositions::want_sample(Pool& pool) {
  const Observer* state = leader_.observer != nullptr ? leader_.observer->observer.get() : nullptr;
  if (over(std::exchange(wanted_at_, now()), now(), kSamplingResumes)) leader_.attempts = 0;
  const bool outstanding = sampling_fails() || (state != nullptr && (!state->idle() || leader_.due));
  if (unanswered_since_ == 0 || !outstanding) unanswered_since_ = now();
  want(leader_, pool);
}

void ReadPositions::progress() {
  wanted_ = false;
  const RouteState& primary = route(Route::primary);
  if (!leader_serves()) leader_.wanted_by = nullptr, leader_.due = false;
  if (prepares(leader_, primary.leader)) {
    ++requested_;
    if (primary.standby) leader_.asked_timeline = directory_.timeline_of(primary.leader);
    ask(leader_, primary.standby ? kReplayPositionFunction : kFlushPositionFunction);
  }
  for (auto& [member, replica] : replicas_) {
    if (!prepares(replica, member)) continue;
    constexpr int kImmediatePolls = 2;
    if (replica.unchanged >= kImmediatePolls && !over(replica.asked_at, now(), kBetweenUnchangedPolls)) continue;
    replica.asked_timeline = directory_.timeline_of(member);
    ask(replica, kReplayPositionFunction);
  }
}

// True: its position is wanted, and its observer can be asked for it.
bool ReadPositions::prepares(Source& source, const std::string& member) {
  Pool* pool = std::exchange(source.wanted_by, nullptr);
  if (source.observer == nullptr && pool != nullptr && now() >= source.retry_at && !pool->paused && !context_.paused)
    source.observer = &use<Observers>().open(*pool, member, *this, &source == &leader_);
  const bool wanted = std::exchange(source.due, false) || pool != nullptr;
  if (!wanted || source.observer == nullptr || source.observer->closing()) return false;
  const Observer& state = *source.observer->observer;
  if (state.queries != 0) return state.idle();
  source.due = wanted_ = true;
  if (!state.idle()) return false;
  std::string query;
  wire::append_query(query, kPrepareObserver);
  Observers::ask(*source.observer, query);
  return false;
}

void ReadPositions::ask(Source& source, uint32_t function) {
  std::string call;
  wire::MessageWriter(call, wire::frontend::function_call).u32(function).u16(0).u16(0).u16(0).finish();
  Observers::ask(*source.observer, call);
}

void ReadPositions::answered(Server& observer) {
  Observer& state = *observer.observer;
  Source& source = state.of_leader ? leader_ : replicas_[observer.member];
  if (state.rows.size() != 1 || state.rows[0].size() != 1) return observer.close("server sent an unexpected message");
  const std::string& value = state.rows[0][0];
  if (std::exchange(state.queries, 1) == 0) {
    constexpr size_t kTimelineDigits = 8;
    std::from_chars(value.data(), value.data() + std::min(value.size(), kTimelineDigits), source.asked_timeline, 16);
    return;
  }
  source.attempts = 0;
  const Lsn position = parse_lsn(value).value_or(Lsn{});
  if (state.of_leader) return add_sample(observer, position);
  auto& replica = static_cast<Replica&>(source);
  replica.unchanged = position == replica.position ? replica.unchanged + 1 : 0;
  replica.position = position;
  replica.timeline = replica.asked_timeline;
  replica.asked_at = state.asked_at;
  if (replica.timeline == timeline_ && position >= replica.target) replica.behind = false;
  if (!samples_.empty()) replica.target = samples_.back().position;
}

void ReadPositions::add_sample(Server& observer, Lsn position) {
  follow_term();
  if (observer.closing() || (settings_.rules.sample_in_term && !leader_serves())) return;
  if (!position.valid() || leader_.asked_timeline == 0) return observer.close("the leader's WAL position is not known");
  if (std::exchange(timeline_, leader_.asked_timeline) != timeline_) samples_.clear();
  if (samples_.size() >= 2 && !over(samples_.end()[-2].asked_at, samples_.back().asked_at, kBetweenKeptSamples))
    samples_.pop_back();
  if (samples_.size() == kMostSamples) samples_.pop_front();
  samples_.push_back({requested_, observer.observer->asked_at, without_page_header(position)});
  unanswered_since_ = 0;
}

void ReadPositions::closed(const Server& observer, std::string_view why) {
  Source& source = observer.observer->of_leader ? leader_ : replicas_[observer.member];
  source.observer = nullptr;
  if (&source != &leader_) static_cast<Replica&>(source).position = {};
  if (std::exchange(source.closed_by_us, false)) return;
  // The loss of a connection that has worked says nothing about the next one.
  if (source.attempts == 0 && observer.observer->queries != 0 && !observer.observer->running) return;
  if (source.attempts == 0 && observer.observer->ready)
    host_.log(LogLevel::warning, &observer, "could not read the WAL position: " + std::string(why));
  source.failed_for = observer.pool;
  source.retry_at = now() + helper_retry_delay(source.attempts++);
}

void ReadPositions::close(Source& source, std::string_view why) {
  if (source.observer == nullptr) return;
  source.closed_by_us = true;
  source.observer->close(why);
  if (&source != &leader_) static_cast<Replica&>(source).position = {};
}

// An observer must not keep a database from being dropped long after its last client has left.
void ReadPositions::tick() {
  const auto check = [&](Source& source) {
    const Server* observer = source.observer;
    if (observer == nullptr || !observer->observer->ready) return;
    const TimePoint used_at = observer->observer->answered_at;
    const bool unused = observer->pool->clients + observer->pool->servers == 0 &&
                        over(observer->connected_at, now(), kLongestObserverOfUnusedPool);
    if (unused || Observers::obstructs(*observer) || over(used_at, now(), kLongestIdleObserver) ||
        over(used_at, now(), settings_.server_idle_timeout))
      close(source, "no read needs it");
  };
  check(leader_);
  for (auto& [member, replica] : replicas_) check(replica);
}

}  // namespace pgdba::pool
