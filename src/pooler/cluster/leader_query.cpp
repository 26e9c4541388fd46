#include "pooler/cluster/leader_query.h"

#include <utility>

#include "net/log.h"
#include "wire/rest_status.h"

namespace pgdba::pooler {

namespace {

constexpr Duration kQueryWithoutEtcd = 100ms;
constexpr Duration kQueryWhileClientsWait = 25ms;

pool::Micros in_micros(Duration duration) {
  return std::chrono::duration_cast<pool::Micros>(duration);
}

// Zero: the agent does not confirm that it leads in this term.
Result<Duration> confirmed_for(const net::Response& answer, const LeaderQuery::Target& target) {
  // Patroni reports only that it is currently the leader.
  if (target.patroni) return answer.status == 200 ? target.ttl / 10 : Duration{};
  const auto status = wire::parse_status_answer(answer.body);
  if (!status) return std::unexpected(status.error());
  const auto& own = status->pgdba;
  if (!own || static_cast<uint64_t>(own->term) != target.term) return Duration{};
  // The agent stops its server ttl/12 before the deadline. Transactions should have finished by then.
  const Duration by_lock = std::chrono::milliseconds(own->lock_ms.value_or(0)) - target.ttl / 6;
  const auto support_ms = own->support_ms;
  return support_ms ? std::min<Duration>(by_lock, std::chrono::milliseconds(*support_ms)) : by_lock;
}

}  // namespace

LeaderQuery::LeaderQuery(net::Loop& loop, std::shared_ptr<net::TlsContext> tls, std::function<void()> confirmed)
    : loop_(loop), client_(loop, std::move(tls)), confirmed_(std::move(confirmed)), ask_now_(loop) {}

void LeaderQuery::follow(Target target) {
  if (target.term != target_.term) {
    in_flight_ = 0;
    failing_since_.reset();
    ask_now_.notify();
  }
  target_ = std::move(target);
}

bool LeaderQuery::confirmed_now() const {
  return in_micros(loop_.now().time_since_epoch()).count() < confirmation_.until(target_.term);
}

Task<void> LeaderQuery::run() {
  BootTime asked_at{};
  for (;;) {
    Duration pause = kQueryWithoutEtcd;
    bool due = in_flight_ == 0 && loop_.now() >= target_.etcd_as_of + target_.ttl / 4;
    if (target_.failure_timeout > Duration{} && !target_.patroni) {
      const Duration interval = std::min<Duration>(target_.failure_timeout, 2s) / 6;
      pause = confirmed_now() || !reaches_leader_ ? interval : kQueryWhileClientsWait;
      due = in_flight_ == 0 || loop_.now() >= asked_at + interval;
    }
    if (due && !target_.api_url.empty()) {
      asked_at = loop_.now();
      ++in_flight_;
      loop_.spawn(ask(target_), "leader query");
    }
    co_await ask_now_.wait_for(pause);
  }
}

Task<void> LeaderQuery::ask(Target target) {
  const BootTime sent = loop_.now();
  Result<Duration> valid = fail(Errc::invalid, "invalid URL");
  if (auto url = net::parse_url(target.api_url)) {
    url->target = !target.patroni ? "/patroni" : target.standby ? "/standby-leader" : "/primary";
    net::Request request;
    const auto answer = co_await client_.request(std::move(*url), std::move(request), sent + target.ttl / 4);
    valid = answer ? confirmed_for(*answer, target) : Result<Duration>(std::unexpected(answer.error()));
  }
  if (target.term != target_.term) co_return;
  in_flight_ = std::max(0, in_flight_ - 1);
  if (!valid) {
    note_failure(target, valid.error().text);
    co_return;
  }
  failing_since_.reset();
  reaches_leader_ = true;
  if (*valid <= Duration{}) co_return;
  if (target.failure_timeout == Duration{} && !confirmed_now()) {
    log::info("pooler", "etcd is unreachable; leader confirmed directly, valid for {} ms", to_ms(*valid));
  }
  confirmation_.received(target.term, in_micros(sent.time_since_epoch()).count(), in_micros(*valid),
                         in_micros(target.ttl));
  confirmed_();
}

void LeaderQuery::note_failure(const Target& target, const std::string& reason) {
  const BootTime since = failing_since_.value_or(loop_.now());
  failing_since_ = since;
  if (!reaches_leader_ || loop_.now() < since + target.ttl / 2 || target.failure_timeout == Duration{}) return;
  reaches_leader_ = false;
  log::warning("pooler", "could not reach the leader's REST API at {}, which failure_timeout requires: {}",
               target.api_url, reason);
}

}  // namespace pgdba::pooler
