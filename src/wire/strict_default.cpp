#include "wire/strict_default.h"

#include "wire/config_json.h"

namespace pgdba::wire {

namespace {

constexpr std::string_view kStrictSetting = "synchronous_mode_strict";

JsonValue applied_patch(const JsonValue& value) {
  return JsonValue().set(kStrictKey, JsonValue().set("applied", value));
}

std::string with_strict_patch(std::string_view config_json, const JsonValue& patch) {
  const auto patched = patch_config(config_json, format_json_value(patch, JsonStyle::compact));
  return patched ? patched->json : std::string(config_json);
}

}  // namespace

StrictDefault parse_strict_default(std::string_view config_json) {
  const JsonValue config = parse_json_value(config_json).value_or(JsonValue());
  const bool enabled = config[kStrictKey].boolean("default"), recorded = config[kStrictKey].boolean("applied");
  StrictDefault out;
  out.pending = enabled && config[kStrictSetting].is_null();
  out.applied = recorded && config[kStrictSetting] == JsonValue(true);
  out.outdated = recorded && !(enabled && out.applied);
  return out;
}

JsonValue strict_default_section() {
  return JsonValue().set("default", true);
}

std::string apply_strict_default(std::string_view config_json) {
  if (!parse_strict_default(config_json).pending) return std::string(config_json);
  return with_strict_patch(config_json, applied_patch(true).set(kStrictSetting, true));
}

std::string suspend_strict_default(std::string_view config_json) {
  const StrictDefault state = parse_strict_default(config_json);
  if (!state.applied && !state.outdated) return std::string(config_json);
  JsonValue patch = applied_patch(nullptr);
  if (state.applied) patch.set(kStrictSetting, nullptr);
  return with_strict_patch(config_json, patch);
}

std::string claim_strict_mode(std::string_view config_json, std::string patch) {
  JsonValue given = parse_json_value(patch).value_or(JsonValue()), section = given[kStrictKey];
  // A patch that has `applied` writes back what was read.
  if (given[kStrictSetting].is_null() || section.boolean("applied") || !parse_strict_default(config_json).applied)
    return patch;
  return format_json_value(given.set(kStrictKey, section.set("applied", nullptr)), JsonStyle::compact);
}

std::string strict_suspension_note(std::string_view config_json) {
  const auto reading = parse_dynamic_config(config_json);
  if (!reading || reading->config.synchronous_mode == model::SyncMode::off) return {};
  if (!parse_strict_default(config_json).pending) return {};
  return "Strict mode is suspended until three data members stream. Until then, the primary commits on one disk "
         "whenever it has no standby.";
}

}  // namespace pgdba::wire
