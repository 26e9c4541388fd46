// A thread's loop: the rounds of its own worker, and of those that rest (crew.h).
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <ctime>
#include <span>

#include "os/clock.h"
#include "pooler/auth/directory.h"
#include "pooler/console/console.h"
#include "pooler/workers/limits.h"
#include "pooler/workers/worker.h"

namespace pgdba::pooler {

namespace {

constexpr int64_t kTick = 333'000;  // microseconds

int64_t process_cpu_us() {
  timespec used{};
  ::clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &used);
  return used.tv_sec * 1'000'000 + used.tv_nsec / 1000;
}

// Without the C library's cancellation point, as in loop/socket.cpp.
int wait_for_events(int epoll, std::span<epoll_event> events, int milliseconds) {
  return static_cast<int>(::syscall(SYS_epoll_pwait, epoll, events.data(), events.size(), milliseconds, nullptr, 0));
}

}  // namespace

void Worker::run() {
  std::array<epoll_event, 256> events{};
  int64_t next_tick = 0, now = 0;
  while (!mailbox_.stopping) {
    int64_t wait_us =
        std::max<int64_t>(0, next_tick - now);  // one look at the clock a round: a tick is late by that round at most
    for (const Worker* each : on_thread_) {
      if (!each->again_.empty()) wait_us = 0;
      if (const int64_t due = each->core_.wake_time(); due != 0) wait_us = std::clamp<int64_t>(due - now, 0, wait_us);
      if (!each->held_.empty()) wait_us = std::min<int64_t>(wait_us, 1000);
    }
    const int count = wait_for_events(epoll_, events, static_cast<int>((wait_us + 999) / 1000));
    now = os::boot_now_us();
    for (Worker* each : on_thread_) {
      each->core_.set_now(now);
      each->handshakes_ = 0;
    }
    for (int i = 0; i < count; ++i) {
      auto& socket = *static_cast<Socket*>(events[static_cast<size_t>(i)].data.ptr);
      if (!socket.dead && !socket.leaving)
        colleagues_[socket.worker]->on_event(socket, events[static_cast<size_t>(i)].events);
    }
    const bool ticks = now >= next_tick;
    if (ticks) next_tick = now + kTick;
    bool one_stops = false;
    for (Worker* each : on_thread_) {
      each->end_round(ticks);
      one_stops = one_stops || each->mailbox_.stopping;
    }
    if (one_stops)
      dismiss_crew();
    else if (ticks && colleagues_.size() > 1)
      choose_thread();
  }
}

void Worker::end_round(bool ticks) {
  if (!again_.empty()) {
    std::vector<Socket*> again;
    again.swap(again_);
    for (Socket* socket : again) {
      socket->queued = false;
      if (socket->dead || socket->leaving || socket->closing) continue;
      if (socket->kind == Kind::listener)
        accept_clients(*socket);
      else if (socket->wanted)
        read(*socket);
    }
  }
  if (ticks) {
    core_.tick();
    directory_.tick(core_.now());
    if (console_ != nullptr) console_->tick(*this);
    expire();
  }
  if (!held_.empty()) let_held_go(false);
  core_.tidy();
  if (!departures_.empty()) depart();
  for (Socket* socket : graves_) {
    if (forks_ || socket->kind == Kind::listener) ::epoll_ctl(socket->epoll, EPOLL_CTL_DEL, socket->fd, nullptr);
    delete socket;
  }
  graves_.clear();
}

void Worker::choose_thread() {
  Worker* first = colleagues_.front().get();
  if (first != this) return first->crew_.rest(this, [first] { first->post([first] { first->take_crew(); }); });
  const bool wanted = directory_.loaded().config.settings.workers_share_thread;
  if (!wanted || !crew_.one_is_enough({core_.now(), process_cpu_us(), limits_.connections()})) dismiss_crew();
}

void Worker::take_crew() {
  for (Worker* each : crew_.take()) {
    each->move_sockets(own_epoll_);
    each->core_.set_now(os::boot_now_us());
    on_thread_.push_back(each);
  }
}

// Between two rounds, when no event points at their sockets.
void Worker::dismiss_crew() {
  for (; on_thread_.size() > 1; on_thread_.pop_back()) on_thread_.back()->move_sockets(on_thread_.back()->own_epoll_);
  crew_.dismiss();
}

// No event is lost: epoll reports what is ready when it is told of a socket.
void Worker::move_sockets(int epoll) {
  epoll_ = epoll;
  for (Socket* socket : sockets_) {
    if (::epoll_ctl(socket->epoll, EPOLL_CTL_DEL, socket->fd, nullptr) == 0) watch(*socket);
  }
}

}  // namespace pgdba::pooler
