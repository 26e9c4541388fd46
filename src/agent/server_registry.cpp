#include "agent/server_registry.h"

#include <utility>

#include "wire/json_value.h"
#include "wire/keys.h"

namespace pgdba::agent {

Task<void> ServerRegistry::poll(std::string scope, std::string self) {
  const std::string prefix = wire::servers_prefix(scope);
  const auto range = co_await store_.range_prefix(prefix, dcs::Read::serializable, loop_.after(2s));
  if (!range) co_return;
  std::set<std::string> names;
  for (const auto& entry : range->kvs) {
    const auto server = wire::parse_json_value(entry.value);
    if (!server || server->text("role") != "witness") names.insert(entry.key.substr(prefix.size()));
  }
  data_servers_ = names.contains(self) ? std::optional(std::move(names)) : std::nullopt;
}

}  // namespace pgdba::agent
