#include "pooler/cluster/server_contact.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>

#include "os/files.h"
#include "pooler/auth/directory.h"
#include "pooler/process/listeners.h"
#include "pooler/workers/worker.h"

namespace pgdba::pooler {

namespace {

struct KeepaliveOption {
  int level, name, value;
};
using KeepaliveOptions = std::array<KeepaliveOption, 4>;

// The count is the kernel's maximum, so that the probes do not close the connection.
constexpr KeepaliveOptions kProbeEverySecond{{{SOL_SOCKET, SO_KEEPALIVE, 1},
                                              {IPPROTO_TCP, TCP_KEEPCNT, 127},
                                              {IPPROTO_TCP, TCP_KEEPINTVL, 1},
                                              {IPPROTO_TCP, TCP_KEEPIDLE, 1}}};

// A new socket shows the system's defaults for what the configuration leaves open.
KeepaliveOptions configured_keepalive(const conf::PoolerSettings& settings) {
  KeepaliveOptions options = kProbeEverySecond;
  const os::Fd sample(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
  set_tcp_options(sample.get(), settings);
  for (KeepaliveOption& option : options) {
    socklen_t size = sizeof option.value;
    ::getsockopt(sample.get(), option.level, option.name, &option.value, &size);
  }
  return options;
}

// In microseconds. A Unix socket cannot be silently broken.
int64_t silence_of(int fd) {
  tcp_info info{};
  socklen_t size = sizeof info;
  if (::getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &size) != 0) return 0;
  return int64_t{std::min(info.tcpi_last_ack_recv, info.tcpi_last_data_recv)} * 1000;
}

}  // namespace

void check_server_contact(Worker& worker, ContactCheck check, ServerContact& contact) {
  const pool::Core& core = worker.core();
  const bool stops = check == ContactCheck::stop;
  const KeepaliveOptions options =
      stops ? configured_keepalive(worker.directory().loaded().config.settings) : kProbeEverySecond;
  int64_t newest = 0;
  for (const auto& pool : core.pools()) {
    if (pool->database->route != pool::Route::primary) continue;
    for (const pool::ServerList* list : {&pool->idle, &pool->assigned, &pool->busy}) {
      for (const pool::Server& server : *list) {
        const Socket* socket = worker.socket(server);
        if (socket == nullptr || server.arrival.preconnected) continue;
        for (const auto& [level, name, value] : options) ::setsockopt(socket->fd, level, name, &value, sizeof value);
        if (check == ContactCheck::all || (check == ContactCheck::running && !server.requests.empty()))
          newest = std::max(newest, core.now() - silence_of(socket->fd));
      }
    }
  }
  int64_t known = contact.acknowledged_at;
  while (known < newest && !contact.acknowledged_at.compare_exchange_weak(known, newest)) continue;
  contact.paused = !stops && core.paused({});
}

}  // namespace pgdba::pooler
