#include "deploy/server/host_certificate.h"

#include <fmt/format.h>

#include "deploy/server/dns_names.h"

namespace pgdba::deploy {

namespace {

std::set<std::string> additional_names(const Server& host, std::set<std::string> names) {
  if (host.role == Role::witness) names.clear();
  if (!host.dns_name.empty()) names.insert(host.dns_name);
  return names;
}

}  // namespace

Result<std::string> sign_host(const net::Authority& authority, const std::string& public_key, const Server& host,
                              const std::set<std::string>& service_names) {
  const std::set<std::string> names = additional_names(host, service_names);
  for (const std::string& name : names) {
    if (auto problem = problem_with_dns_name(name)) return fail(Errc::invalid, fmt::format("{} {}", name, *problem));
  }
  using Use = net::CertificateUse;
  return net::sign_server(authority, public_key, host.name, host.address, net::kServerDays,
                          host.role == Role::pooler ? Use::server_only : Use::server_and_client, names);
}

Result<void> check_certificate_names(std::string_view certificate, const Server& host,
                                     const std::set<std::string>& service_names) {
  const auto actual = net::dns_names_of(certificate);
  if (!actual) return std::unexpected(actual.error());
  const std::set<std::string> expected = net::server_dns_names(host.name, additional_names(host, service_names));
  for (const std::string& name : expected) {
    if (!actual->contains(name)) return fail(Errc::invalid, "the certificate does not include " + name);
  }
  for (const std::string& name : *actual) {
    if (!expected.contains(name)) return fail(Errc::invalid, "the certificate still includes " + name);
  }
  return {};
}

}  // namespace pgdba::deploy
