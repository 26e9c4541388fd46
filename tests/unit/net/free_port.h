// A free port on 127.0.0.1. Somebody else may take it meanwhile.
#pragma once

#include <fmt/format.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <cerrno>
#include <cstdint>
#include <cstring>

#include "base/error.h"
#include "net/spawn.h"

namespace pgdba::net {

inline Result<uint16_t> pick_free_port() {
  Fd fd(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t size = sizeof address;
  if (!fd || bind(fd.get(), reinterpret_cast<sockaddr*>(&address), size) != 0 ||
      getsockname(fd.get(), reinterpret_cast<sockaddr*>(&address), &size) != 0) {
    return fail(Errc::unavailable, fmt::format("no free port: {}", strerror(errno)));
  }
  return ntohs(address.sin_port);
}

}  // namespace pgdba::net
