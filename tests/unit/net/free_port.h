// A free port on 127.0.0.1, reserved until this process exits: its socket stays bound but does not listen, so the
// kernel assigns the port to no other test. Connections are refused until a server binds it with SO_REUSEADDR.
#pragma once

#include <fmt/format.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <cerrno>
#include <cstdint>
#include <cstring>
#include <utility>
#include <vector>

#include "base/error.h"
#include "os/spawn.h"

namespace pgdba::net {

inline Result<uint16_t> pick_free_port() {
  os::Fd fd(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t size = sizeof address;
  const int on = 1;
  if (!fd || setsockopt(fd.get(), SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0 ||
      bind(fd.get(), reinterpret_cast<sockaddr*>(&address), size) != 0 ||
      getsockname(fd.get(), reinterpret_cast<sockaddr*>(&address), &size) != 0) {
    return fail(Errc::unavailable, fmt::format("no free port: {}", strerror(errno)));
  }
  static std::vector<os::Fd> reserved;
  reserved.push_back(std::move(fd));
  return ntohs(address.sin_port);
}

}  // namespace pgdba::net
