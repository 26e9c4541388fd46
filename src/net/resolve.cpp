// resolve(): awaits the loop's Resolver. Its TTL is zero, so cached addresses serve only if DNS is slow or unavailable.
#include <boost/asio/ip/address.hpp>

#include "net/asio_util.h"
#include "net/port.h"
#include "net/resolver.h"

namespace pgdba::net {

Task<Result<std::vector<std::string>>> resolve(Loop& loop, std::string host, BootTime deadline) {
  error_code ec;
  asio::ip::make_address(host, ec);
  if (!ec) co_return std::vector<std::string>{host};
  Resolver& resolver = loop.resolver();
  if (!resolver.last_addresses(host).empty()) deadline = os::boot_now() + (deadline - os::boot_now()) / 2;
  // Shared with the callback, which can outlive this task.
  const auto done = std::make_shared<Event>(loop);
  const auto result = std::make_shared<Resolver::Answer>();
  resolver.resolve(host, [&loop, done, result](const Resolver::Answer& answer) {
    loop.post([done, result, answer] {
      *result = answer;
      done->notify();
    });
  });
  const bool completed = co_await done->wait_until(deadline);
  std::vector<std::string> addresses = resolver.last_addresses(host);
  if (!addresses.empty() && !result->not_found) co_return addresses;
  if (!completed) co_return fail(Errc::unavailable, fmt::format("timed out resolving \"{}\"", host));
  co_return fail(result->not_found ? Errc::not_found : Errc::unavailable, fmt::format("resolving \"{}\": {}", host, result->problem));
}

}  // namespace pgdba::net
