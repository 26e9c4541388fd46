// What a worker logs of its connections, and answers that wait until it can be read.
#include <algorithm>

#include "net/log.h"
#include "pool/login/client_login.h"
#include "pooler/auth/directory.h"
#include "pooler/workers/log_line.h"
#include "pooler/workers/worker.h"

namespace pgdba::pooler {

namespace {

// In microseconds. A busy machine can take more than 100 ms to schedule the thread that writes the log.
constexpr int64_t kLogTimeout = 500'000;

}  // namespace

void Worker::log(pool::LogLevel level, const pool::Conn* about, std::string_view text) {
  const Socket* socket = about == nullptr ? nullptr : socket_of(*about);
  bool has_database = true;
  if (about != nullptr && about->is_client) {
    const auto& login = static_cast<const pool::Client*>(about)->login;
    has_database = !login || login->database.empty() || directory_.has_database(login->database);
  }
  log_line(level, about, socket, text, directory_.loaded().config.settings, core_.now(), has_database);
}

bool Worker::logs_debug() const {
  return log::enabled(log::Level::debug);
}

void Worker::log_first(pool::Client& client) {
  Socket* socket = socket_of(client);
  const uint64_t line = log::newest_line();
  if (socket == nullptr || log::written(line) || !log::written(overdue_line_)) return;
  if (socket->held) {
    for (Held& held : held_) {
      if (held.socket == socket) held.line = line;
    }
    return;
  }
  socket->held = true;
  held_.push_back({socket, line, core_.now() + kLogTimeout});
}

void Worker::let_held_go(bool all) {
  std::vector<Socket*> ready;
  std::erase_if(held_, [&](const Held& held) {
    if (core_.now() >= held.until) overdue_line_ = std::max(overdue_line_, held.line);
    const bool goes = all || log::written(held.line) || core_.now() >= held.until;
    if (goes) ready.push_back(held.socket);
    return goes;
  });
  for (Socket* socket : ready) {
    if (socket->let_go() && socket->closing) {
      socket->discard_input();
      bury(*socket);
    }
  }
}

}  // namespace pgdba::pooler
