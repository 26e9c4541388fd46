#include "wire/slots_json.h"

#include <algorithm>

#include "base/text.h"

namespace pgdba::wire {

namespace {

using model::SlotFilter;
using model::SlotKind;

bool is_slot_name(std::string_view name) {
  constexpr size_t longest = 63;
  return !name.empty() && name.size() <= longest &&
         std::ranges::all_of(name, [](char c) { return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '_'; });
}

// An empty value, 0 and {type: physical} are physical slots; a database and a plugin make a logical one.
Result<SlotKind> kind_of(const js::value& value) {
  SlotKind kind;
  const js::object* object = value.if_object();
  if (!object) {
    const bool scalar = !value.is_array();
    if (scalar) return kind;
    return fail(Errc::invalid, "expected an object like {\"type\": \"physical\"}");
  }
  kind.database = text_of(*object, "database").value_or("");
  kind.plugin = text_of(*object, "plugin").value_or("");
  const std::string type = lower(text_of(*object, "type").value_or(kind.database.empty() ? "physical" : "logical"));
  if (type == "physical") return SlotKind{};
  if (type != "logical")
    return fail(Errc::invalid, fmt::format("type: expected physical or logical, got \"{}\"", type));
  if (kind.database.empty() || kind.plugin.empty())
    return fail(Errc::invalid, "a logical slot needs a database and a plugin");
  kind.logical = true;
  kind.failover = true_of(*object, "failover");
  return kind;
}

void read_declared(const js::value& value, model::DynamicConfig& out, std::vector<std::string>& warnings) {
  const js::object* slots = value.if_object();
  if (!slots) {
    warnings.push_back(
        fmt::format("slots: expected an object, got {}; no slot is dropped until it can be read", kind_name(value)));
    out.ignore_slots.push_back({.name = {}, .type = "physical", .database = {}, .plugin = {}});
    out.ignore_slots.push_back({.name = {}, .type = "logical", .database = {}, .plugin = {}});
    return;
  }
  for (const js::key_value_pair& item : *slots) {
    const std::string name(item.key().data(), item.key().size());
    auto kind = is_slot_name(name)
                    ? kind_of(item.value())
                    : fail(Errc::invalid, "a slot name may contain only a-z, 0-9 and _, and at most 63 characters");
    if (!kind) {
      warnings.push_back(
          fmt::format("slots.{}: {}; any slot with this name is left unchanged", name, kind.error().text));
      out.ignore_slots.push_back({.name = name, .type = {}, .database = {}, .plugin = {}});
      continue;
    }
    const js::object* object = item.value().if_object();
    const std::string cluster_type = object != nullptr ? text_of(*object, "cluster_type").value_or("") : "";
    if (out.standby_cluster ? cluster_type == "primary" || kind->logical : cluster_type == "standby") continue;
    out.slots[name] = std::move(*kind);
  }
}

}  // namespace

void read_slots(const js::object& config, model::DynamicConfig& out, std::vector<std::string>& warnings) {
  const js::value* declared = nullptr;
  for (std::string_view name : {"slots", "permanent_slots", "permanent_replication_slots"}) {
    const js::value* value = find(config, name);
    if (value && !value->is_null()) declared = value;
  }
  if (declared) read_declared(*declared, out, warnings);
  const js::value* ignored = find(config, "ignore_slots");
  if (!ignored || ignored->is_null()) return;
  const js::array* list = ignored->if_array();
  if (!list)
    warnings.push_back(
        fmt::format("ignore_slots: expected a list of objects, got {}; it is ignored", kind_name(*ignored)));
  if (!list) return;
  for (const js::value& item : *list) {
    const js::object* object = item.if_object();
    SlotFilter filter;
    if (object)
      filter = {text_of(*object, "name"), text_of(*object, "type"), text_of(*object, "database"),
                text_of(*object, "plugin")};
    if (filter == SlotFilter{}) {
      warnings.emplace_back(
          "ignore_slots: expected objects with name, type, database or plugin; an entry with none of them is ignored");
      continue;
    }
    out.ignore_slots.push_back(std::move(filter));
  }
}

void read_logical_slots(const js::object& key, model::Status& out) {
  if (const js::object* slots = object_of(key, "pgdba_logical_slots")) {
    for (const js::key_value_pair& item : *slots) {
      const std::string name(item.key().data(), item.key().size());
      const js::object* slot = item.value().if_object();
      if (slot == nullptr || !is_slot_name(name)) continue;
      out.logical_slots[name] = {static_cast<uint32_t>(integer_of(*slot, "database_oid").value_or(0)),
                                 text_of(*slot, "plugin").value_or(""), true_of(*slot, "two_phase"),
                                 true_of(*slot, "failover")};
    }
  }
  if (const js::array* names = array_of(key, "pgdba_lost_slots")) {
    for (const js::value& name : *names) {
      if (name.is_string()) out.lost_slots.emplace(view(name.get_string()));
    }
  }
}

void write_logical_slots(JsonWriter& writer, const model::Status& status) {
  if (!status.logical_slots.empty()) {
    writer.key("pgdba_logical_slots").begin_object();
    for (const auto& [name, slot] : status.logical_slots) {
      writer.key(name).begin_object().unsigned_integer("database_oid", slot.database_oid).text("plugin", slot.plugin);
      writer.boolean("two_phase", slot.two_phase).boolean("failover", slot.failover).end_object();
    }
    writer.end_object();
  }
  if (status.lost_slots.empty()) return;
  writer.key("pgdba_lost_slots").begin_array();
  for (const std::string& name : status.lost_slots) writer.text(name);
  writer.end_array();
}

}  // namespace pgdba::wire
