#include "pool/connection/text_search_config.h"

#include <fmt/format.h>

namespace pgdba::pool {

// It switches the quoting only if it must: a local change after a RESET leaves a parameter marked as the session's own.
std::string set_text_search_config(std::string_view config, bool local) {
  const bool quoted = config.starts_with('"') && config.ends_with('"');
  const std::string call =
      fmt::format("pg_catalog.set_config('{}',{},{}) IS NULL", kTextSearchConfig, string_literal(config), local);
  return fmt::format(
      "(SELECT CASE WHEN q OPERATOR(pg_catalog.=) '{1}' THEN {2} ELSE pg_catalog.set_config('{0}','{1}',true) IS NULL "
      "OR {2} OR pg_catalog.set_config('{0}',q,true) IS NULL END FROM pg_catalog.current_setting('{0}',true) q)",
      "quote_all_identifiers", quoted ? "on" : "off", call);
}

std::string with_text_search_config(const std::string& call, const std::vector<Setting>& settings) {
  const std::string* config = find_setting(settings, kTextSearchConfig);
  if (config == nullptr) return call;
  return fmt::format("CASE WHEN n OPERATOR(pg_catalog.=) '{}' THEN {} ELSE {} END", kTextSearchConfig,
                     set_text_search_config(*config, false), call);
}

}  // namespace pgdba::pool
