#include "deploy/server/dns_names.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "deploy/common/programs.h"

namespace pgdba::deploy {

namespace {

bool is_dns_label(std::string_view label) {
  return !label.empty() && label.size() <= 63 && !label.starts_with('-') && !label.ends_with('-') &&
         label.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-") == std::string_view::npos;
}

}  // namespace

std::string canonical_dns_name(std::string_view text) {
  if (text.ends_with('.')) text.remove_suffix(1);
  return lower(text);
}

std::optional<std::string> problem_with_dns_name(std::string_view name) {
  const std::vector<std::string> labels = split(name, '.');
  if (name.size() > 253 || labels.empty() || !std::ranges::all_of(labels, is_dns_label))
    return "is not a DNS name, which consists of letters, digits and '-' between dots";
  // The C library reads such text as an IPv4 address.
  if (labels.back().find_first_not_of("0123456789") == std::string::npos || labels.back().starts_with("0x"))
    return "is not a DNS name, because it ends with a number";
  return std::nullopt;
}

// Runs a program, because the C library's lookup has no timeout.
Result<std::vector<std::string>> addresses_of_name(const std::string& name, Duration timeout) {
  const auto output = run_for_output({"getent", "ahosts", name}, timeout);
  if (!output && output.error().code == Errc::timeout) return fail(Errc::timeout, "the lookup timed out");
  std::vector<std::string> out;
  for (const std::string& line : split(output.value_or(""), '\n')) {
    std::string address = line.substr(0, line.find(' '));
    if (line.contains("STREAM") && !std::ranges::contains(out, address)) out.push_back(std::move(address));
  }
  if (out.empty()) return fail(Errc::not_found, "no address was found");
  return out;
}

Result<void> check_dns_name_is_unique(const Server& server, const std::vector<Server>& hosts) {
  for (const Server& other : hosts) {
    if (other.name == server.name) continue;
    for (const std::string& name : {server.name, server.dns_name}) {
      if (!name.empty() && (name == other.name || name == other.dns_name))
        return fail(Errc::denied, fmt::format("{} is a name of the server {} at {}", name, other.name, other.address));
    }
  }
  return {};
}

}  // namespace pgdba::deploy
