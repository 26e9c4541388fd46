#include "net/port.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <boost/asio/ip/tcp.hpp>
#include <cerrno>

#include "net/asio_util.h"
#include "net/spawn.h"

namespace pgdba::net {
namespace {

using Tcp = asio::ip::tcp;

Task<void> connect_once(Tcp::socket& socket, Tcp::endpoint endpoint, error_code& out) {
  auto [ec] = co_await socket.async_connect(endpoint, as_result);
  out = ec;
}

Probe meaning(const error_code& ec) {
  if (!ec) return Probe::accepted;
  if (ec == asio::error::connection_refused) return Probe::refused;
  if (ec == asio::error::connection_reset) return Probe::refused;
  if (ec == asio::error::timed_out || ec == asio::error::operation_aborted) return Probe::timeout;
  return Probe::unreachable;
}

// One bind attempt. EAFNOSUPPORT and the like (no IPv6 here) do not count as taken.
bool can_bind(const sockaddr* address, socklen_t size, int family) {
  Fd fd(socket(family, SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (!fd) return true;
  int on = 1;
  if (family == AF_INET6) setsockopt(fd.get(), IPPROTO_IPV6, IPV6_V6ONLY, &on, sizeof on);
  // Servers bind with SO_REUSEADDR, so a connection in TIME_WAIT must not count as a listener either.
  setsockopt(fd.get(), SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  if (bind(fd.get(), address, size) != 0) return errno != EADDRINUSE && errno != EACCES;
  // With SO_REUSEADDR only listening tells whether another listener has the port.
  return listen(fd.get(), 1) == 0;
}

}  // namespace

std::string_view to_string(Probe probe) {
  switch (probe) {
    case Probe::accepted: return "accepted";
    case Probe::refused: return "refused";
    case Probe::unreachable: return "unreachable";
    case Probe::timeout: return "timeout";
  }
  return "?";
}

Task<Probe> probe_tcp(Loop& loop, std::string host, uint16_t port, BootTime deadline) {
  auto addresses = co_await resolve(loop, host, deadline);
  if (!addresses) co_return Probe::unreachable;
  Probe worst = Probe::unreachable;
  for (size_t i = 0; i < addresses->size(); ++i) {
    error_code bad;
    Tcp::endpoint endpoint(asio::ip::make_address((*addresses)[i], bad), port);
    Tcp::socket socket(loop.context());
    error_code ec = asio::error::timed_out;
    BootTime now = boot_now();
    BootTime limit = now + (deadline - now) / static_cast<int64_t>(addresses->size() - i);
    co_await loop.run_until(connect_once(socket, endpoint, ec), limit);
    Probe probe = meaning(ec);
    if (probe == Probe::accepted) co_return probe;
    // A silent address outweighs a refusing one: it could be the one that is alive.
    if (i == 0 || probe == Probe::timeout || (probe == Probe::refused && worst == Probe::unreachable)) worst = probe;
  }
  co_return worst;
}

bool port_is_free(const std::string& address, uint16_t port) {
  sockaddr_in v4{};
  v4.sin_family = AF_INET;
  v4.sin_port = htons(port);
  sockaddr_in6 v6{};
  v6.sin6_family = AF_INET6;
  v6.sin6_port = htons(port);
  auto free4 = [&] { return can_bind(reinterpret_cast<sockaddr*>(&v4), sizeof v4, AF_INET); };
  auto free6 = [&] { return can_bind(reinterpret_cast<sockaddr*>(&v6), sizeof v6, AF_INET6); };
  if (address.empty() || address == "*") return free4() && free6();
  if (address == "localhost") {
    v4.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    return free4();
  }
  if (inet_pton(AF_INET, address.c_str(), &v4.sin_addr) == 1) return free4();
  if (inet_pton(AF_INET6, address.c_str(), &v6.sin6_addr) == 1) return free6();
  return free4();  // a name: the strictest guess without asking a name server
}

}  // namespace pgdba::net
