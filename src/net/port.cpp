#include "net/port.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

#include <boost/asio/ip/tcp.hpp>
#include <cerrno>

#include "net/asio_util.h"
#include "os/spawn.h"

namespace pgdba::net {
namespace {

using Tcp = asio::ip::tcp;

Task<void> connect_once(Tcp::socket& socket, Tcp::endpoint endpoint, error_code& out) {
  auto [ec] = co_await socket.async_connect(endpoint, as_result);
  out = ec;
}

Task<void> await_close(Tcp::socket& socket, Tcp::endpoint endpoint, bool& responded) {
  error_code failed;
  co_await connect_once(socket, endpoint, failed);
  if (!failed) socket.shutdown(Tcp::socket::shutdown_send, failed);
  if (failed) co_return;
  auto [ec] = co_await socket.async_wait(Tcp::socket::wait_read, as_result);
  responded = !ec;
}

Task<void> half_open(Tcp::socket& socket, Tcp::endpoint endpoint, bool& responded) {
  error_code failed;
  socket.open(endpoint.protocol(), failed);
  if (failed) co_return;
  // The last ACK of the handshake is delayed, and closing the socket sends RST instead.
  const int off = 0;
  const linger reset{1, 0};
  ::setsockopt(socket.native_handle(), IPPROTO_TCP, TCP_QUICKACK, &off, sizeof off);
  ::setsockopt(socket.native_handle(), SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
  co_await connect_once(socket, endpoint, failed);
  responded = !failed;
}

using Attempt = Task<void> (*)(Tcp::socket&, Tcp::endpoint, bool&);

Task<bool> any_address_responds(Loop& loop, std::string host, uint16_t port, BootTime deadline, Attempt attempt) {
  auto addresses = co_await resolve(loop, host, deadline);
  bool responded = false;
  for (size_t i = 0; addresses && i < addresses->size() && !responded; ++i) {
    error_code bad;
    Tcp::endpoint endpoint(asio::ip::make_address((*addresses)[i], bad), port);
    Tcp::socket socket(loop.context());
    const BootTime limit = loop.after((deadline - loop.now()) / static_cast<int64_t>(addresses->size() - i));
    co_await loop.run_until(attempt(socket, endpoint, responded), limit);
  }
  co_return responded;
}

Probe meaning(const error_code& ec) {
  if (!ec) return Probe::accepted;
  if (ec == asio::error::connection_refused) return Probe::refused;
  if (ec == asio::error::connection_reset) return Probe::refused;
  if (ec == asio::error::timed_out || ec == asio::error::operation_aborted) return Probe::timeout;
  return Probe::unreachable;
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
    BootTime now = os::boot_now();
    BootTime limit = now + (deadline - now) / static_cast<int64_t>(addresses->size() - i);
    co_await loop.run_until(connect_once(socket, endpoint, ec), limit);
    Probe probe = meaning(ec);
    if (probe == Probe::accepted) co_return probe;
    // A silent address outweighs a refusing one: it could be the one that is alive.
    if (i == 0 || probe == Probe::timeout || (probe == Probe::refused && worst == Probe::unreachable)) worst = probe;
  }
  co_return worst;
}

Task<bool> port_is_open(Loop& loop, std::string host, uint16_t port, BootTime deadline) {
  return any_address_responds(loop, std::move(host), port, deadline, half_open);
}

Task<bool> process_responds(Loop& loop, std::string host, uint16_t port, BootTime deadline) {
  return any_address_responds(loop, std::move(host), port, deadline, await_close);
}

}  // namespace pgdba::net
