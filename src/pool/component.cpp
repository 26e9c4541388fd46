#include "pool/component.h"

#include "base/base64.h"
#include "base/text.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

const std::string* Environment::own_value(const ParameterSet& set, std::string_view name) const {
  if (const auto index = parameters_.index_of(name); index && set.values[*index]) return &*set.values[*index];
  for (const Setting& setting : set.own) {
    if (iequals(setting.name, name)) return &setting.value;
  }
  return nullptr;
}

std::string Environment::nonce() const {
  std::array<uint8_t, 18> bytes{};
  host_.random(bytes);
  return base64_encode({reinterpret_cast<const char*>(bytes.data()), bytes.size()});
}

void Environment::send(Conn& to, std::string_view bytes) const {
  if (bytes.empty() || to.dead) return;
  const Slice slice{bytes.data(), bytes.size()};
  to.backlog = !host_.send(to, {&slice, 1});
}

void Environment::send_error(Client& client, std::string_view severity, std::string_view sqlstate,
                             std::string_view text) const {
  wire::ErrorFields fields;
  fields.severity = severity;
  fields.sqlstate = sqlstate;
  fields.message = text;
  std::string message;
  if (severity == "NOTICE")
    wire::append_notice(message, fields);
  else
    wire::append_error(message, fields);
  send(client, message);
}

}  // namespace pgdba::pool
