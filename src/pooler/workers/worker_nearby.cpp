// The sockets of a server that changes from TCP to its Unix socket; pool/servers/unix_socket.cpp has the rule.
#include <sys/epoll.h>
#include <sys/socket.h>

#include "pooler/auth/directory.h"
#include "pooler/workers/address.h"
#include "pooler/workers/log_line.h"
#include "pooler/workers/worker.h"
#include "wire/pg_build.h"

namespace pgdba::pooler {

namespace {

// Null: nobody listens in any of them.
std::unique_ptr<Socket> connect_in(const std::vector<std::string>& directories, int port) {
  for (const std::string& directory : directories) {
    Address address;
    if (!make_address(directory, port, address) || address.storage.ss_family != AF_UNIX) continue;
    auto socket =
        std::make_unique<Socket>(Kind::server, ::socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
    if (::connect(socket->fd, reinterpret_cast<const sockaddr*>(&address.storage), address.size) == 0) return socket;
  }
  return nullptr;
}

}  // namespace

uint16_t Worker::connect_unix_socket(pool::Server& server) {
  const auto& directories = directory_.loaded().config.settings.server_socket_dirs.names;
  Socket* tcp = socket_of(server);
  sockaddr_storage own{};
  socklen_t size = sizeof own;
  if (directories.empty() || tcp->peer.size == 0 ||
      ::getsockname(tcp->fd, reinterpret_cast<sockaddr*>(&own), &size) != 0)
    return 0;
  // To an address of its own a host speaks from that address, except within 127.0.0.0/8.
  if (ip_of(own) != tcp->peer && (tcp->peer.size != 4 || tcp->peer.bytes[0] != 127)) return 0;
  Socket* socket = connect_in(directories, tcp->peer_port).release();
  if (socket == nullptr) return 0;
  // Nothing of it is read any more, but it stays open.
  ::epoll_ctl(epoll_, EPOLL_CTL_DEL, tcp->fd, nullptr);
  bury(*tcp);
  std::erase(graves_, tcp);
  tcp_sessions_[server.id].reset(tcp);
  socket->conn = &server;
  socket->connecting = true;
  server.socket = socket;
  add(*socket);
  return port_of(own);
}

void Worker::close_tcp_session(pool::Server& server) {
  auto found = tcp_sessions_.extract(server.id);
  if (found.empty()) return;
  std::string bye;
  wire::append_terminate(bye);
  const pool::Slice slice{bye.data(), bye.size()};
  found.mapped()->send({&slice, 1});
  found.mapped()->say_goodbye();
  graves_.push_back(found.mapped().release());
}

}  // namespace pgdba::pooler
