#include "ha/member/shutdown_deadline.h"

#include <algorithm>

namespace pgdba::ha {

namespace {

// Covers a handover, a fast stop and 30 s of WAL archiving. With the last steps and the callbacks, it makes one minute.
constexpr Duration kOrderlyShutdown = 45s;
constexpr Duration kHurriedShutdown = 10s;  // after PostgreSQL has exited, or after a second request
constexpr Duration kOverdueShutdown = 5s;

}  // namespace

void ShutdownDeadline::update(const View& view, bool server_exited) {
  server_exited_ = server_exited;
  const auto request = std::ranges::find(view.requests, Request::Kind::shutdown, &Request::kind);
  if (request == view.requests.end()) return;
  const BootTime limit = overdue_at_.value_or(view.now + kOrderlyShutdown + view.hooks.before_stop_timeout);
  overdue_at_ = server_exited || request->force ? std::min(limit, view.now + kHurriedShutdown) : limit;
}

ShutdownDeadline::Step ShutdownDeadline::next_step(BootTime now, bool holds_lock) const {
  if (overdue(now - kOverdueShutdown)) return Step::exit;
  if (!server_exited_) return Step::stop_server;
  return holds_lock ? Step::release_lock : Step::exit;
}

}  // namespace pgdba::ha
