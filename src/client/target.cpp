#include "client/target.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"

namespace pgdba::client {

namespace {

bool names_port(std::string_view url) {
  url.remove_prefix(url.find("://") + 3);
  std::string_view authority = url.substr(0, url.find_first_of("/?"));
  return authority.starts_with("[") ? authority.find("]:") != std::string_view::npos
                                    : authority.find(':') != std::string_view::npos;
}

}  // namespace

std::vector<std::string> Target::endpoints() const {
  std::vector<std::string> out;
  for (const auto& member : members) {
    if (!member.endpoint.empty()) out.push_back(member.endpoint);
  }
  return out;
}

std::string Target::flag() const {
  return named_explicitly ? " --name " + name : "";
}

std::shared_ptr<net::TlsContext> tls_for(const std::vector<std::string>& urls, const std::string& cacert,
                                         std::string& problem) {
  bool needed = std::ranges::any_of(urls, [](const std::string& url) { return url.starts_with("https://"); });
  if (!needed) return {};
  net::TlsClientOptions options;
  options.ca_file = cacert;
  auto context = net::TlsContext::client(options);
  if (context) return *context;
  problem = context.error().text;
  return {};
}

Outcome<std::vector<std::string>> parse_endpoints(const std::string& list) {
  std::vector<std::string> out;
  for (const std::string& item : split(list, ',')) {
    std::string text(trim(item));
    if (text.empty()) continue;
    if (text.find("://") == std::string::npos) text = "http://" + text;
    auto url = net::parse_url(text);
    if (!url)
      return give_up(Exit::usage, fmt::format("--patroni-url {}: {}", item, url.error().text),
                     "--patroni-url http://HOST:8008");
    // The customary port of the API when none is given.
    if (!names_port(text)) url->port = 8008;
    std::string origin = url->origin();
    if (std::ranges::find(out, origin) == out.end()) out.push_back(std::move(origin));
  }
  if (out.empty()) return give_up(Exit::usage, "--patroni-url contains no address", "--patroni-url http://HOST:8008");
  return out;
}

}  // namespace pgdba::client
