#include "deploy/server/addresses.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cstring>

#include "base/text.h"
#include "deploy/server/dns_names.h"
#include "deploy/server/node_file.h"
#include "os/files.h"

namespace pgdba::deploy {

namespace {

union SocketAddress {
  sockaddr_in6 v6;
  sockaddr_in v4;
  sockaddr any;

  [[nodiscard]] bool is_v6() const { return any.sa_family == AF_INET6; }
  [[nodiscard]] socklen_t size() const { return is_v6() ? sizeof v6 : sizeof v4; }
  [[nodiscard]] std::string text() const {
    std::array<char, INET6_ADDRSTRLEN> out{};
    ::inet_ntop(any.sa_family, is_v6() ? static_cast<const void*>(&v6.sin6_addr) : &v4.sin_addr, out.data(),
                out.size());
    return out.data();
  }
  // A link-local IPv6 address is valid only together with the name of an interface.
  [[nodiscard]] bool is_routable() const {
    if (!is_v6()) return v4.sin_addr.s_addr != 0 && (ntohl(v4.sin_addr.s_addr) >> 24) != IN_LOOPBACKNET;
    const in6_addr* address = &v6.sin6_addr;
    return !IN6_IS_ADDR_UNSPECIFIED(address) && !IN6_IS_ADDR_LOOPBACK(address) && !IN6_IS_ADDR_LINKLOCAL(address) &&
           !IN6_IS_ADDR_V4MAPPED(address);
  }
};

std::optional<SocketAddress> socket_address(const std::string& text, uint16_t port = 0) {
  SocketAddress out{};
  out.v6.sin6_family = is_ipv6(text) ? AF_INET6 : AF_INET;
  out.v6.sin6_port = htons(port);  // both families begin with these two fields
  void* bytes = out.is_v6() ? static_cast<void*>(&out.v6.sin6_addr) : &out.v4.sin_addr;
  return ::inet_pton(out.any.sa_family, text.c_str(), bytes) == 1 ? std::optional(out) : std::nullopt;
}

std::vector<std::string> interface_addresses(bool only_external) {
  std::vector<std::string> out;
  ifaddrs* list = nullptr;
  if (::getifaddrs(&list) != 0) return out;
  for (const ifaddrs* entry = list; entry != nullptr; entry = entry->ifa_next) {
    const int family = entry->ifa_addr == nullptr ? AF_UNSPEC : entry->ifa_addr->sa_family;
    if (family != AF_INET && family != AF_INET6) continue;
    SocketAddress found{};
    std::memcpy(&found, entry->ifa_addr, family == AF_INET ? sizeof(sockaddr_in) : sizeof(sockaddr_in6));
    const std::string_view name = entry->ifa_name;
    const bool external = (entry->ifa_flags & IFF_LOOPBACK) == 0 && (entry->ifa_flags & IFF_UP) != 0 &&
                          !name.starts_with("docker") && !name.starts_with("br-") && found.is_routable();
    if (external || !only_external) out.push_back(found.text());
  }
  ::freeifaddrs(list);
  return out;
}

// Returns the name of the family that remains.
const char* keep_one_family(std::vector<std::string>& addresses, const std::string& peer) {
  const bool ipv6 = peer.empty() ? std::ranges::all_of(addresses, is_ipv6) : is_ipv6(peer);
  std::erase_if(addresses, [&](const std::string& address) { return is_ipv6(address) != ipv6; });
  return ipv6 ? "IPv6" : "IPv4";
}

Outcome<std::string> default_address(std::vector<std::string> own, const std::string& peer) {
  const std::string family = keep_one_family(own, peer);
  if (own.size() == 1) return own.front();
  return give_up(Exit::usage,
                 own.empty() ? fmt::format("this machine has no {}address that other servers can reach",
                                           peer.empty() ? "" : family + " ")
                             : "this machine has several addresses: " + join(own, ", "),
                 "the same command with --address set to an address that the other servers can reach");
}

std::string how_to_fix_name(const std::string& name) {
  return fmt::format(
      "getent ahosts {}   then correct DNS or /etc/hosts, or run the same command with --address set to an IP address",
      name);
}

Outcome<OwnAddress> resolve_own_name(const std::string& requested, const std::vector<std::string>& own,
                                     const std::string& peer) {
  const std::string name = canonical_dns_name(requested);
  if (problem_with_dns_name(name))
    return give_up(Exit::usage, fmt::format("--address {} is not an IP address or a DNS name", requested),
                   "the same command with an --address such as 10.0.0.1 or db1.example.com");
  const auto resolved = addresses_of_name(name, 15s);
  if (!resolved)
    return give_up(Exit::usage, fmt::format("could not resolve {}: {}", name, resolved.error().text),
                   how_to_fix_name(name));
  return address_for_name(name, *resolved, own, peer).transform([&](const std::string& address) {
    return OwnAddress{address, name};
  });
}

}  // namespace

bool is_ipv6(const std::string& address) {
  return address.contains(':');
}

std::string canonical_address(const std::string& text) {
  const bool bracketed = text.starts_with('[') && text.ends_with(']');
  const auto address = socket_address(bracketed ? text.substr(1, text.size() - 2) : text);
  return address ? address->text() : text;
}

std::optional<std::string> problem_with_address(const std::string& address) {
  const auto parsed = socket_address(address);
  if (!parsed || parsed->text() != address) return "is not an IP address";
  if (!parsed->is_routable()) return "is not reachable from other servers";
  return std::nullopt;
}

const char* wildcard_host(const std::string& address) {
  return is_ipv6(address) ? "*" : "0.0.0.0";
}

std::vector<std::string> external_addresses() {
  return interface_addresses(true);
}

bool has_address(const std::string& address) {
  const auto all = interface_addresses(false);
  return all.empty() || std::ranges::contains(all, address);
}

Outcome<std::string> address_for_name(const std::string& name, std::vector<std::string> resolved,
                                      const std::vector<std::string>& own, const std::string& peer) {
  const std::string all = join(resolved, ", ");
  const auto refuse = [&](const std::string& reason) {
    return give_up(Exit::usage, fmt::format("{} resolves to {}, {}", name, all, reason), how_to_fix_name(name));
  };
  // Debian maps the host's own name to 127.0.1.1.
  std::erase_if(resolved, [](const std::string& address) { return problem_with_address(address).has_value(); });
  if (resolved.empty()) return refuse("which other servers cannot reach");
  const char* family = keep_one_family(resolved, peer);
  if (resolved.empty()) return refuse(fmt::format("but the cluster uses {} addresses", family));
  if (resolved.size() > 1) return refuse(fmt::format("but a server's name must have only one {} address", family));
  if (!std::ranges::contains(own, resolved.front()))
    return refuse("but this machine has " + (own.empty() ? "no external address" : join(own, ", ")));
  return resolved.front();
}

std::string describe_address(const std::string& address, const std::string& dns_name) {
  return dns_name.empty() ? address : fmt::format("{} ({})", dns_name, address);
}

Outcome<OwnAddress> choose_address(const std::string& requested, const std::string& peer) {
  const auto own = external_addresses();
  if (requested.empty())
    return default_address(own, peer).transform([](const std::string& only) { return OwnAddress{only}; });
  const std::string address = canonical_address(requested);
  if (!socket_address(address)) return resolve_own_name(requested, own, peer);
  if (auto problem = problem_with_address(address))
    return give_up(Exit::usage, fmt::format("--address {} {}", requested, *problem));
  if (!std::ranges::contains(own, address))
    return give_up(Exit::usage,
                   fmt::format("this machine does not have the address {}; it has {}", address, join(own, ", ")));
  if (!peer.empty() && is_ipv6(address) != is_ipv6(peer))
    return give_up(
        Exit::usage,
        fmt::format("the cluster uses {} addresses, but {} is not one", is_ipv6(peer) ? "IPv6" : "IPv4", address),
        "the same command without --address");
  return OwnAddress{address};
}

bool can_listen(const std::string& address, uint16_t port) {
  const auto where = socket_address(address, port);
  if (!where) return false;
  const os::Fd fd(::socket(where->any.sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0));
  const int on = 1;
  return fd && ::setsockopt(fd.get(), SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0 &&
         ::bind(fd.get(), &where->any, where->size()) == 0;
}

// Connecting a UDP socket selects the route and sends nothing.
Result<std::string> source_address_for(const std::string& destination) {
  auto where = socket_address(destination, kEtcdPeerPort);
  if (!where) return fail(Errc::invalid, destination + ": not an IP address");
  const os::Fd fd(::socket(where->any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  socklen_t size = where->size();
  if (!fd || ::connect(fd.get(), &where->any, size) != 0 || ::getsockname(fd.get(), &where->any, &size) != 0)
    return os::fail_errno(Errc::unavailable, destination);
  return where->text();
}

}  // namespace pgdba::deploy
