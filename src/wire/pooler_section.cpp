#include "wire/pooler_section.h"

#include <ranges>

namespace pgdba::wire {

namespace {

constexpr size_t kMaxReportedText = 200, kMaxReportedNames = 20;

std::map<std::string, std::string> setting_texts(const JsonValue& section) {
  std::map<std::string, std::string> out;
  for (const auto& [name, value] : section.entries()) {
    if (!value.is_null()) out[name] = plain_setting_value(value);
  }
  return out;
}

JsonValue reported_names(const std::vector<std::string>& names) {
  JsonValue out = JsonValue::list();
  for (const std::string& name : names | std::views::take(kMaxReportedNames)) out.add(name.substr(0, kMaxReportedText));
  return out;
}

}  // namespace

std::string plain_setting_value(const JsonValue& value) {
  if (const std::string* text = value.as_text()) return *text;
  if (const auto flag = value.as_boolean()) return *flag ? "on" : "off";
  return format_json_value(value, JsonStyle::compact);
}

std::map<std::string, std::string> pooler_section(std::string_view config_json) {
  return setting_texts(parse_json_value(config_json).value_or(JsonValue())[kPoolerKey]);
}

JsonValue json_of(const PoolerSettingsReport& report) {
  JsonValue out, local = JsonValue::object();
  for (const auto& [name, value] : report.local) local.set(name, value.substr(0, kMaxReportedText));
  out.set("local", local).set("ignored", reported_names(report.ignored));
  return out.set("entries", reported_names(report.entries));
}

PoolerSettingsReport parse_pooler_settings_report(const JsonValue& json) {
  const auto texts = [&](const char* name) {
    return json[name].items() | std::views::transform(plain_setting_value) | std::ranges::to<std::vector>();
  };
  return {setting_texts(json["local"]), texts("ignored"), texts("entries")};
}

}  // namespace pgdba::wire
