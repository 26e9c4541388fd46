#include "ops/import/source_address.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "base/text.h"
#include "net/pq_url.h"

namespace pgdba::ops::imports {

namespace {

using TextParameter = std::pair<std::string_view, std::string net::PgTarget::*>;
constexpr auto kSourceParameters = std::to_array<TextParameter>({{"host", &net::PgTarget::host},
                                                                 {"user", &net::PgTarget::user},
                                                                 {"dbname", &net::PgTarget::dbname},
                                                                 {"sslmode", &net::PgTarget::sslmode},
                                                                 {"sslrootcert", &net::PgTarget::sslrootcert},
                                                                 {"sslcert", &net::PgTarget::sslcert},
                                                                 {"sslkey", &net::PgTarget::sslkey},
                                                                 {"sslcrl", &net::PgTarget::sslcrl}});

}  // namespace

Outcome<net::PgTarget> parse_source(const std::string& url) {
  const auto invalid = [](const std::string& why) {
    return give_up(Exit::usage, "invalid source URL: " + why,
                   "the same command with a URL such as postgresql://USER@HOST:5432/DATABASE?sslmode=require");
  };
  const auto parameters = net::parse_connection_string(url);
  if (!parameters) return invalid(parameters.error().text);
  if (parameters->contains("password"))
    return give_up(Exit::usage, "the source URL contains a password, which other users can read in the process list",
                   "the same command with the password in PGDBA_SOURCE_PASSWORD or --password-file");
  net::PgTarget out;
  out.dbname.clear();
  out.application_name = "pgdba_import";
  for (const auto& [name, value] : *parameters) {
    if ((name == "host" || name == "port") && value.contains(',')) return invalid("it must name one server");
    if (name == "port") {
      const int64_t port = parse_int(value).value_or(0);
      if (port < 1 || port > UINT16_MAX) return invalid("the port must be a number from 1 to 65535");
      out.port = static_cast<uint16_t>(port);
      continue;
    }
    const auto known = std::ranges::find(kSourceParameters, name, &TextParameter::first);
    if (known == kSourceParameters.end()) return invalid(fmt::format("parameter {} is not supported", name));
    out.*known->second = value;
  }
  if (out.host.empty() || out.user.empty() || out.dbname.empty())
    return invalid("it must name a user, a host and a database");
  return out;
}

std::string connection_parameter(std::string_view name, std::string_view value) {
  std::string escaped;
  for (const char c : value) {
    if (c == '\'' || c == '\\') escaped += '\\';
    escaped += c;
  }
  const bool plain = !value.empty() && escaped == value && std::ranges::none_of(value, is_space);
  return plain ? fmt::format(" {}={}", name, value) : fmt::format(" {}='{}'", name, escaped);
}

std::string connection_string(const net::PgTarget& target) {
  std::string out;
  for (const auto& [name, field] : kSourceParameters) {
    if (!(target.*field).empty()) out += connection_parameter(name, target.*field);
    if (name == "host") out += connection_parameter("port", std::to_string(target.port));
  }
  return std::string(trim(out));
}

}  // namespace pgdba::ops::imports
