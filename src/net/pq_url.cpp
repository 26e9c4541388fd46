#include "net/pq_url.h"

#include <libpq-fe.h>

#include <algorithm>
#include <array>
#include <memory>

#include "base/text.h"

namespace pgdba::net {

Result<void> log_in_with_url(const std::string& url, const Secret& password) {
  const std::string& secret = password.reveal();
  // The URL overrides the keywords before it.
  const std::array<const char*, 4> names = {"connect_timeout", "dbname", "password", nullptr};
  const std::array<const char*, 4> values = {"5", url.c_str(), secret.c_str(), nullptr};
  const std::unique_ptr<PGconn, void (*)(PGconn*)> connection(PQconnectdbParams(names.data(), values.data(), 1),
                                                              PQfinish);
  if (PQstatus(connection.get()) == CONNECTION_OK) return {};
  std::string message(trim(PQerrorMessage(connection.get())));
  std::ranges::replace(message, '\n', ' ');
  return fail(Errc::unavailable, std::move(message));
}

Result<std::map<std::string, std::string>> parse_connection_string(const std::string& text) {
  const std::unique_ptr<PQconninfoOption, void (*)(PQconninfoOption*)> options(PQconninfoParse(text.c_str(), nullptr),
                                                                               PQconninfoFree);
  if (!options) return fail(Errc::invalid, "it is malformed or has an unknown parameter");
  std::map<std::string, std::string> out;
  for (const PQconninfoOption* option = options.get(); option->keyword != nullptr; ++option) {
    if (option->val != nullptr) out[option->keyword] = option->val;
  }
  return out;
}

}  // namespace pgdba::net
