#include "ops/config_slots.h"

#include <fmt/format.h>

#include "wire/config_json.h"
#include "wire/json_value.h"

namespace pgdba::ops {

std::string omit_absent_slots(std::string patch, const std::string& current) {
  wire::JsonValue given = wire::parse_json_value(patch).value_or(wire::JsonValue());
  const wire::JsonValue stored = wire::parse_json_value(current).value_or(wire::JsonValue());
  for (const char* section : {"slots", "permanent_slots", "permanent_replication_slots"}) {
    if (given[section].as_object() == nullptr || stored[section].as_object() != nullptr) continue;
    wire::JsonValue declared = wire::JsonValue::object();
    for (const auto& [name, value] : *given[section].as_object()) {
      if (!value.is_null()) declared.set(name, value);
    }
    patch = wire::format_json_value(given.set(section, std::move(declared)), JsonStyle::compact);
  }
  return patch;
}

Outcome<void> check_slot_definitions(const std::string& current, const std::string& patched) {
  const auto before = wire::parse_dynamic_config(current), after = wire::parse_dynamic_config(patched);
  if (!before || !after) return {};
  for (const auto& [name, wanted] : after->config.slots) {
    const auto declared = before->config.slots.find(name);
    // A physical slot has neither a database nor a plugin.
    if (declared == before->config.slots.end() ||
        (declared->second.database == wanted.database && declared->second.plugin == wanted.plugin))
      continue;
    return give_up(Exit::refused, fmt::format("the type, database and plugin of slot {} cannot be changed", name),
                   fmt::format("use another name, or first drop the slot and its pending changes: "
                               "pgdba cluster config set slots.{}=null",
                               name));
  }
  return {};
}

}  // namespace pgdba::ops
