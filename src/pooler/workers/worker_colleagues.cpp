// Idle servers on their way from one worker to another, and out of the way.
#include <algorithm>
#include <sys/epoll.h>

#include "pooler/auth/directory.h"
#include "pooler/workers/limits.h"
#include "pooler/workers/worker.h"

namespace pgdba::pooler {

void Worker::ask_worker(pool::Pool& pool, size_t worker) {
  // Pools live as long as their worker. The names are copied: the other worker reads them while we go on.
  colleagues_[worker]->post([this, other = colleagues_[worker].get(), &pool, database = pool.database->name, user = pool.user] {
    if (auto transfer = other->core_.give_away(database, user)) {
      other->give_to_worker(number_, std::move(*transfer));
    } else {
      post([this, &pool] { core_.refused(pool); });
    }
  });
}

void Worker::make_way_elsewhere(std::string_view server_database) {
  for (size_t i = 0; i < colleagues_.size(); ++i) {
    if (i == number_) continue;
    colleagues_[i]->post([other = colleagues_[i].get(), name = std::string(server_database)] { other->core_.make_way(name); });
  }
}

bool Worker::give_way_elsewhere(const pool::Crowding& crowding) {
  for (const auto& colleague : colleagues_) {
    if (colleague.get() != this) colleague->post([other = colleague.get(), crowding] { other->core_.give_way(crowding); });
  }
  return colleagues_.size() > 1;
}

void Worker::post_to_worker(size_t worker, pool::WorkerTask work) {
  colleagues_[worker]->post([other = colleagues_[worker].get(), work = std::move(work)] { other->core_.run(work); });
}

void Worker::give_to_worker(size_t worker, pool::Transfer transfer) {
  Socket* socket = socket_of(*transfer.server);
  socket->leaving = true;
  const bool real = directory_.is_real(transfer.database);
  departures_.push_back({colleagues_[worker].get(), socket, std::move(transfer), real});
}

void Worker::depart() {
  for (Departure& each : departures_) {
    Socket* socket = each.socket;
    ::epoll_ctl(epoll_, EPOLL_CTL_DEL, socket->fd, nullptr);
    sockets_.erase(socket);
    if (socket->queued) std::erase(again_, socket);
    socket->queued = false;
    each.to->post([to = each.to, socket, real = each.real, transfer = std::move(each.transfer)]() mutable {
      if (to->directory_.is_real(transfer.database) != real) {  // the name leads to another database there
        transfer.server->close_when_free = true;
        transfer.server->close_reason = "database configuration changed";
      }
      to->take_over(std::move(transfer), socket);
    });
  }
  departures_.clear();
}

void Worker::take_over(pool::Transfer transfer, Socket* socket) {
  pool::Pool* pool = directory_.pool_of(transfer.database, transfer.user);
  socket->leaving = false;
  if (pool == nullptr) {  // its database has left the file meanwhile
    limits_.give_server(transfer.database, transfer.user);
    delete transfer.server;
    delete socket;
    return;
  }
  socket->wanted = true;
  if (!directory_.is_current(*transfer.server, *pool)) {  // the other worker has not heard of the reload yet
    transfer.server->close_when_free = true;
    transfer.server->close_reason = "database configuration changed";
  }
  add(*socket);  // reports at once what came meanwhile
  if (socket->readable) look_again(*socket);  // what TLS has read already, it does not
  core_.adopt(std::move(transfer), *pool);
}

}  // namespace pgdba::pooler
