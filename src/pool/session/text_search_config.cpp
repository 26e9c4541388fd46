#include "pool/session/text_search_config.h"

#include <fmt/format.h>

namespace pgdba::pool {

std::string set_text_search_config(std::string_view config, bool local) {
  const bool quoted = config.starts_with('"') && config.ends_with('"');
  return fmt::format(
      "(SELECT pg_catalog.set_config('{0}','{1}',true) IS NULL OR pg_catalog.set_config('{2}',{3},{4}) IS NULL OR "
      "pg_catalog.set_config('{0}',q,true) IS NULL FROM pg_catalog.current_setting('{0}',true) q)",
      "quote_all_identifiers", quoted, kTextSearchConfig, string_literal(config), local);
}

std::string with_text_search_config(const std::string& call, const std::vector<Setting>& settings) {
  const std::string* config = find_setting(settings, kTextSearchConfig);
  if (config == nullptr) return call;
  return fmt::format("CASE WHEN n OPERATOR(pg_catalog.=) '{}' THEN {} ELSE {} END", kTextSearchConfig,
                     set_text_search_config(*config, false), call);
}

}  // namespace pgdba::pool
