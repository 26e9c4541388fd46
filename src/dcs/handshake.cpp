#include "dcs/handshake.h"

#include <algorithm>
#include <string>
#include <utility>

namespace pgdba::dcs {

namespace {

constexpr Duration kFirstHandshakeTimeout = 1s;
// Short enough that TCP's growing retransmission intervals do not delay recovery from a partition.
constexpr Duration kLongestHandshakeTimeout = 4s;
// Requests then try another endpoint. The second value applies once a handshake is overdue or has timed out.
constexpr Duration kHandshakeWait = 300ms;
constexpr Duration kOverdueHandshakeWait = 50ms;

}  // namespace

struct Handshake::State {
  explicit State(net::Loop& loop) : finished(loop) {}
  net::Event finished;
  bool running = false;
  Duration timeout = kFirstHandshakeTimeout;
  Connection ready;
  BootTime ready_at{};
  BootTime expected_by{};  // of the running handshake
  std::string origin;
  std::string error;  // of the last handshake
};

Handshake::Handshake(net::Loop& loop, std::function<Connection()> create)
    : loop_(loop), create_(std::move(create)), state_(std::make_shared<State>(loop)) {}

Task<void> Handshake::perform(net::Loop& loop, Connection connection, std::shared_ptr<State> state) {
  const BootTime deadline = loop.after(state->timeout);
  const auto connected = co_await connection->connect(deadline);
  if (connected) {
    state->ready = std::move(connection);
    state->ready_at = loop.now();
    if (loop.now() + state->timeout * 3 / 4 < deadline) state->timeout = kFirstHandshakeTimeout;
  } else {
    state->error = connected.error().text;
    if (loop.now() + state->timeout / 4 > deadline)
      state->timeout = std::min(2 * state->timeout, kLongestHandshakeTimeout);
  }
  state->running = false;
  state->finished.notify();
}

Task<Result<Handshake::Connection>> Handshake::connection(BootTime limit) {
  for (bool waited = false;; waited = true) {
    Connection ready = std::exchange(state_->ready, nullptr);
    // Session tickets make an unused connection readable, so only its age can tell whether etcd may have closed it.
    if (ready && loop_.now() < state_->ready_at + kLongestHandshakeTimeout) co_return ready;
    if (waited && !state_->error.empty()) co_return fail(Errc::unavailable, state_->error);
    if (waited && loop_.now() >= limit)
      co_return fail(Errc::unavailable, state_->origin + ": timed out while connecting");
    if (!state_->running || job_.done()) {
      Connection fresh = create_();
      state_->running = true;
      state_->error.clear();
      if (state_->timeout == kFirstHandshakeTimeout) state_->expected_by = loop_.after(kHandshakeWait);
      state_->origin = fresh->url().origin();
      job_ = loop_.start(perform(loop_, std::move(fresh), state_), "etcd handshake");
    }
    limit = std::min(limit, std::max(state_->expected_by, loop_.after(kOverdueHandshakeWait)));
    co_await state_->finished.wait_until(limit);
  }
}

}  // namespace pgdba::dcs
