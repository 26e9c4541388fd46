// The section `pooler` of the dynamic configuration, and what each pooler reports about it in its key.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "wire/json_value.h"

namespace pgdba::wire {

inline constexpr std::string_view kPoolerKey = "pooler";

// A string as it is, a boolean as on or off, and anything else as JSON.
std::string plain_setting_value(const JsonValue& value);

std::map<std::string, std::string> pooler_section(std::string_view config_json);

struct PoolerSettingsReport {
  std::map<std::string, std::string> local;  // set in the operator's files or with SET, so the section has no effect
  std::vector<std::string> ignored;          // in the section, but invalid for this pooler
  std::vector<std::string> entries;          // of [databases] and [users] in the operator's files
};
// Shortens long values and lists, because the key is written every few seconds.
JsonValue json_of(const PoolerSettingsReport& report);
PoolerSettingsReport parse_pooler_settings_report(const JsonValue& json);

}  // namespace pgdba::wire
