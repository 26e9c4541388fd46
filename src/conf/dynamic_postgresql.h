// Merges the `postgresql` object of the dynamic configuration below that of the member's file. A key in the file
// replaces the dynamic key as a whole. The keys that model::DynamicConfig holds are combined in effective.h instead.
#pragma once

#include <string>
#include <vector>

#include "conf/agent_settings.h"

namespace pgdba::conf {

struct MergedSettings {
  AgentSettings settings;
  bool changed = false;             // other dynamic values apply than before
  std::vector<std::string> errors;  // each of these keys keeps its previous dynamic value, if it had one
};

// Whether the member's file replaces this key of the dynamic `postgresql` object.
bool file_replaces_key(const AgentSettings& settings, const std::string& key);

// `current`: from read_agent_settings() or an earlier merge. `yaml`: the `postgresql` object.
MergedSettings merge_dynamic_postgresql(const AgentSettings& current, const std::string& yaml);

}  // namespace pgdba::conf
