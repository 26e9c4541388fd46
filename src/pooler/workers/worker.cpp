#include "pooler/workers/worker.h"

#include <cerrno>
#include <cstring>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>

#include "net/log.h"
#include "os/clock.h"
#include "pool/login/client_login.h"
#include "pooler/auth/directory.h"
#include "pooler/console/console.h"
#include "pooler/process/listeners.h"
#include "pooler/workers/digest.h"
#include "pooler/workers/limits.h"
#include "pooler/workers/log_line.h"
#include "wire/pg_startup.h"

namespace pgdba::pooler {

// The client waits only for the pooler: for a reset, a new server that saves one, a session check or a catalog query. What it sent before it
// hung up still runs, as on a direct connection.
static bool awaits_only_pooler(const Socket& socket) {
  if (socket.conn == nullptr) return false;
  const auto& client = static_cast<const pool::Client&>(*socket.conn);
  const auto is_occupied = [](const pool::Server& server) {
    using enum pool::InternalQuery;
    return server.internal_query == handover || server.internal_query == session || server.internal_query == catalog || server.session.reset.holds_input();
  };
  if (client.server != nullptr) return is_occupied(*client.server);
  const auto is_in_use = [](const pool::Server& server) { return server.reservation.has_client(); };
  return client.state == pool::ClientState::waiting && (std::ranges::any_of(client.pool->idle, is_in_use) || std::ranges::any_of(client.pool->busy, is_occupied));
}

namespace {

constexpr size_t kBuffer = 65536;
constexpr int kRounds = 8;                    // reads of one socket in a row, so that a fast one starves nobody
constexpr int kHandshakes = 1;                // TLS steps in one round: each may take a millisecond from those who are in
constexpr int64_t kLinger = 5'000'000;        // microseconds, for the last bytes of a connection that ends
constexpr int64_t kAcceptPause = 5'000'000;   // without descriptors

}  // namespace

Worker::Worker(ClientDirectory& directory, Limits& limits, net::Resolver& resolver,
               const std::vector<std::unique_ptr<Worker>>& colleagues, size_t number)
    : directory_(directory),
      limits_(limits),
      resolver_(resolver),
      colleagues_(colleagues),
      number_(number),
      own_epoll_(::epoll_create1(EPOLL_CLOEXEC)),
      epoll_(own_epoll_),
      wakeup_(::eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)),
      core_(*this, directory, limits, directory.settings(), statement_digest, number),
      helpers_(4),
      buffer_(kBuffer) {
  add(*new Socket(Kind::wakeup, wakeup_));
  core_.set_now(os::boot_now_us());
}

Worker::~Worker() {
  helpers_.close();
  patient_helpers_.close();
  for (Socket* socket : sockets_) delete socket;
  ::close(own_epoll_);
}

void Worker::add(Socket& socket) {
  sockets_.insert(&socket);
  socket.worker = static_cast<uint8_t>(number_);
  watch(socket);
}

void Worker::watch(Socket& socket) {
  epoll_event event{};
  event.events = EPOLLIN | EPOLLRDHUP | EPOLLET;
  // Room to send: to see a connection made; to clients it is of interest only once something did not fit (Socket::await_room).
  socket.epoll = epoll_;
  socket.room_awaited = socket.connecting || !socket.out.empty();
  if (socket.room_awaited) event.events |= EPOLLOUT;
  event.data.ptr = &socket;
  ::epoll_ctl(epoll_, EPOLL_CTL_ADD, socket.fd, &event);
}

void Worker::listen(int fd, bool tcp, bool shared) {
  auto* socket = new Socket(Kind::listener, fd);
  socket->tcp = tcp;
  socket->shared = shared;
  accepting_.listeners.push_back(socket);
  add(*socket);
}

void Worker::stop_listening_tcp() {
  for (Socket* socket : accepting_.listeners) {
    if (socket->tcp) bury(*socket);
  }
  std::erase_if(accepting_.listeners, [](const Socket* socket) { return socket->dead; });
}

void Worker::stop_listening() {
  for (Socket* socket : std::exchange(accepting_.listeners, {})) bury(*socket);
}

// By a posted call, so that what was posted before is done.
void Worker::stop(std::string farewell) {
  post([this, farewell = std::move(farewell)] {
    core_.close_all_clients({.text = farewell});
    log::flush();
    let_held_go(true);
    mailbox_.stopping = true;
  });
}

void Worker::post(std::function<void()> work) {
  {
    std::lock_guard lock(mailbox_.mutex);
    mailbox_.posted.push_back(std::move(work));
  }
  const uint64_t one = 1;
  [[maybe_unused]] const ssize_t written = ::write(wakeup_, &one, sizeof one);
}

void Worker::run_posted() {
  uint64_t count = 0;
  [[maybe_unused]] const ssize_t got = ::read(wakeup_, &count, sizeof count);
  std::vector<std::function<void()>> work;
  {
    std::lock_guard lock(mailbox_.mutex);
    work.swap(mailbox_.posted);
  }
  for (const auto& each : work) each();
}

void Worker::on_event(Socket& socket, uint32_t events) {
  switch (socket.kind) {
    case Kind::listener: accept_clients(socket); return;
    case Kind::wakeup: run_posted(); return;
    case Kind::http: return;
    case Kind::canceller: on_canceller(socket, events); return;
    case Kind::client:
    case Kind::server: break;
  }
  if ((events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0) socket.hung_up = true;
  if ((events & (EPOLLHUP | EPOLLERR)) != 0) socket.broken = socket.broken || (events & EPOLLERR) != 0;
  if (socket.connecting) {
    if ((events & (EPOLLOUT | EPOLLERR | EPOLLHUP)) != 0) on_connected(socket);
    if (socket.dead || socket.connecting) return;
  }
  if (socket.held) {
    // Its room is of interest later.
  } else if ((events & EPOLLOUT) != 0 && socket.out.empty()) {
    if (socket.room_awaited) socket.forget_room();
  } else if ((events & EPOLLOUT) != 0 && socket.flush()) {
    if (socket.closing) {
      bury(socket);
      return;
    }
    core_.drained(*socket.conn);
  }
  if (socket.dead) return;
  if (socket.closing) {
    if (socket.held) return;
    if (socket.hung_up || socket.broken) bury(socket);
    return;
  }
  if ((events & (EPOLLIN | EPOLLRDHUP | EPOLLHUP | EPOLLERR)) == 0) return;
  socket.readable = true;
  if (socket.wanted) {
    read(socket);
  } else if (socket.hung_up && socket.kind == Kind::client && !awaits_only_pooler(socket)) {
    // It waits and has gone away: nobody is to wait for it. What a server said last is read first, when its client has room.
    gone(socket, "client unexpected eof");
  }
}

void Worker::read(Socket& socket) {
  if (socket.handshake) {
    if (++handshakes_ > kHandshakes) return look_again(socket);
    negotiate(socket);
    if (socket.dead || socket.handshake || socket.closing || !socket.wanted) return;
  }
  for (int round = 0; round < kRounds; ++round) {
    size_t got = 0;
    const Read result = socket.receive(buffer_.data(), buffer_.size(), got);
    if (result == Read::nothing) {
      socket.readable = false;
      return;
    }
    if (result == Read::closed) {
      gone(socket, socket.kind == Kind::client ? "client unexpected eof" : "server conn crashed?");
      return;
    }
    const bool all = socket.took_all(got, buffer_.size()) && !socket.hung_up;
    if (all) socket.readable = false;
    deliver(socket, {buffer_.data(), got});
    if (socket.dead || socket.closing || all) return;
    if (!socket.wanted && socket.hung_up && socket.kind == Kind::client && static_cast<pool::Client&>(*socket.conn).server == nullptr &&
        !awaits_only_pooler(socket)) {
      return gone(socket, "client unexpected eof");  // what it waits for is for nobody
    }
    if (!socket.wanted || socket.handshake) return;  // `readable` stays: it goes on where it stopped
  }
  look_again(socket);
}

void Worker::deliver(Socket& socket, std::string_view bytes) {
  if (socket.kind == Kind::client) core_.client_input(static_cast<pool::Client&>(*socket.conn), bytes);
  else core_.server_input(static_cast<pool::Server&>(*socket.conn), bytes);
}

void Worker::look_again(Socket& socket) {
  if (socket.queued) return;
  socket.queued = true;
  again_.push_back(&socket);
}

// The other side has gone.
void Worker::gone(Socket& socket, std::string_view why) {
  pool::Conn* conn = socket.conn;
  socket.broken = true;
  if (conn == nullptr) {
    if (auto cancelled = cancelling_.requests.find(&socket); cancelled != cancelling_.requests.end()) {
      const Cancel cancel = cancelled->second;  // a copy: what follows may begin another one
      cancelling_.requests.erase(cancelled);
      const bool delivered = cancel.sent && why.empty();
      if (cancel.peer != 0) {
        limits_.peers.give(cancel.peer, cancel.sent);
        core_.peer_cancelled(cancel.id, delivered);
      } else if (auto* waiting = alive(cancel.id)) {
        core_.cancel_sent(static_cast<pool::Server&>(*waiting), delivered);
      }
    }
    bury(socket);
    return;
  }
  if (socket.kind == Kind::client) core_.client_gone(static_cast<pool::Client&>(*conn));
  else core_.server_lost(static_cast<pool::Server&>(*conn), why);
}

void Worker::bury(Socket& socket) {
  if (socket.dead) return;
  socket.dead = true;  // epoll forgets it when it is closed, at the end of this round
  if (socket.kind == Kind::client) limits_.disconnected();
  if (socket.conn != nullptr) socket.conn->socket = nullptr;
  socket.conn = nullptr;
  sockets_.erase(&socket);
  if (!timed_.empty()) timed_.erase(&socket);
  if (socket.held) std::erase_if(held_, [&](const Held& held) { return held.socket == &socket; });
  if (socket.queued) std::erase(again_, &socket);  // it would be looked at in the next round, when it is no more
  graves_.push_back(&socket);
}

void Worker::accept_clients(Socket& listener) {
  if (accepting_.again_at != 0) return;
  for (int i = 0; i < 256; ++i) {
    sockaddr_storage peer{};
    socklen_t size = sizeof peer;
    const int fd = ::accept4(listener.fd, reinterpret_cast<sockaddr*>(&peer), &size, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd < 0) {
      if (errno == EINTR || errno == ECONNABORTED) continue;
      if (errno != EMFILE && errno != ENFILE && errno != ENOBUFS && errno != ENOMEM) return;
      log::warning("pooler", "accept() failed: {}; no new clients for {} s", std::strerror(errno), kAcceptPause / 1'000'000);
      accepting_.again_at = core_.now() + kAcceptPause;
      return;
    }
    if (listener.shared && colleagues_.size() > 1) {
      Worker* other = colleagues_[accepting_.next_colleague++ % colleagues_.size()].get();
      if (other != this) {
        other->post([other, fd, peer] { other->welcome(fd, peer); });
        continue;
      }
    }
    welcome(fd, peer);
  }
  look_again(listener);
}

void Worker::welcome(int fd, const sockaddr_storage& peer) {
  auto* socket = new Socket(Kind::client, fd);
  socket->peer = ip_of(peer);
  socket->peer_port = port_of(peer);
  if (peer.ss_family != AF_UNIX) set_tcp_options(fd, directory_.loaded().config.settings);
  pool::Client& client = core_.accept(socket);
  socket->conn = &client;
  limits_.connected();
  // Its first message is mostly there by now: read before epoll is told, it needs no event of its own.
  sockets_.insert(socket);
  read(*socket);
  if (!socket->dead) add(*socket);
  if (limits_.too_many_logins()) core_.drop_oldest_login();
}

bool Worker::send(pool::Conn& to, std::span<const pool::Slice> bytes) {
  Socket* socket = socket_of(to);
  if (socket != nullptr) return socket->send(bytes);
  if (to.is_client && static_cast<pool::Client&>(to).own) {
    for (const pool::Slice& slice : bytes) directory_.own_output(static_cast<pool::Client&>(to), {slice.data, slice.size});
  }
  return true;
}

void Worker::want_input(pool::Conn& of, bool wanted) {
  Socket* socket = socket_of(of);
  if (socket == nullptr) return;
  socket->wanted = wanted;
  if (wanted && socket->readable) look_again(*socket);
}

void Worker::close(pool::Conn& conn) {
  waiting_.erase(conn.id);
  if (!conn.is_client) close_tcp_session(static_cast<pool::Server&>(conn));
  if (conn.is_client && console_ != nullptr && static_cast<pool::Client&>(conn).state == pool::ClientState::console) {
    console_->closed(*this, static_cast<pool::Client&>(conn));
  }
  if (conn.is_client && static_cast<pool::Client&>(conn).own) {
    if (auto proxy = cancelling_.proxies.find(&conn); proxy != cancelling_.proxies.end()) {
      const std::function<void(bool)> ended = std::move(proxy->second);
      cancelling_.proxies.erase(proxy);
      ended(static_cast<pool::Client&>(conn).login->cancel_sent);
    } else {
      directory_.own_closed(static_cast<pool::Client&>(conn));
    }
  }
  Socket* socket = socket_of(conn);
  if (socket == nullptr) return;
  conn.socket = nullptr;
  socket->conn = nullptr;
  socket->say_goodbye();
  if (socket->kind == Kind::client && !socket->wanted) socket->discard_input();
  if (socket->out.empty() || socket->broken || socket->connecting) {
    bury(*socket);
    return;
  }
  socket->closing = true;
  set_deadline(*socket, core_.now() + kLinger);
}

void Worker::set_deadline(Socket& socket, int64_t deadline) {
  socket.deadline = deadline;
  timed_.insert(&socket);
}

void Worker::expire() {
  if (accepting_.again_at != 0 && core_.now() >= accepting_.again_at) {
    accepting_.again_at = 0;
    for (Socket* listener : accepting_.listeners) look_again(*listener);
  }
  directory_.drop_unused(core_.now());
  std::vector<Socket*> late;
  for (Socket* socket : timed_) {
    if (socket->deadline != 0 && core_.now() > socket->deadline) late.push_back(socket);
  }
  for (Socket* socket : late) {
    gone(*socket, "connect timeout");
  }
}

pool::Conn* Worker::alive(uint64_t id) {
  auto found = waiting_.find(id);
  if (found == waiting_.end()) return nullptr;
  pool::Conn* conn = found->second;
  waiting_.erase(found);
  return conn;
}

void Worker::suspect_leader() {
  if (look_) look_();
}

void Worker::console_begins(pool::Client& client) {
  if (console_ != nullptr) console_->begins(*this, client);
  else core_.client_gone(client);
}

size_t Worker::console_input(pool::Client& client, std::string_view bytes) {
  return console_ != nullptr ? console_->input(*this, client, bytes) : bytes.size();
}

void Worker::help(std::function<void()> work, std::function<void()> done) {
  helpers_.submit(std::move(work), [this, done = std::move(done)] { post(done); });
}

void Worker::help_long(std::function<void()> work, std::function<void()> done) {
  patient_helpers_.submit(std::move(work), [this, done = std::move(done)] { post(done); });
}

void Worker::random(std::span<uint8_t> bytes) {
  for (uint8_t& byte : bytes) {
    if (random_.left == 0) {
      while (::getrandom(random_.bytes.data(), random_.bytes.size(), 0) != static_cast<ssize_t>(random_.bytes.size())) {}
      random_.left = random_.bytes.size();
    }
    byte = std::exchange(random_.bytes[--random_.left], uint8_t{0});
  }
}

}  // namespace pgdba::pooler
