// The PostgreSQL settings that pgdba proposes for given resources; docs/tuning.md lists the rules. Performs no I/O.
#pragma once

#include <string>
#include <vector>

#include "deploy/config/resources.h"
#include "wire/json_value.h"

namespace pgdba::deploy {

inline constexpr const char* kPreloadSetting = "shared_preload_libraries";
inline constexpr const char* kStatementsLibrary = "pg_stat_statements";
inline constexpr const char* kCreateStatementsExtension = "CREATE EXTENSION IF NOT EXISTS pg_stat_statements";

struct ProposedSetting {
  std::string name, value, reason;
  int64_t unit = 0;  // of a number without a unit, in bytes; 1 for a count; 0: the value does not depend on resources

  // Whether `other` is within 10% of the value. Servers of one type report slightly different sizes.
  [[nodiscard]] bool matches(const std::string& other) const;
  [[nodiscard]] bool is_below(const std::string& other) const;
};

// Omits the settings that depend on an unknown resource.
std::vector<ProposedSetting> propose_settings(const Resources& resources, int64_t max_connections);
// `preloaded` is the current value of shared_preload_libraries.
std::vector<ProposedSetting> propose_statement_statistics(const std::string& preloaded);

// A patch of the dynamic configuration that stores the settings and records the computed ones.
wire::JsonValue tuning_patch(const std::vector<ProposedSetting>& settings);

std::vector<std::string> library_names(const std::string& list);

}  // namespace pgdba::deploy
