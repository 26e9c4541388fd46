// Sets default_text_search_config without changing its spelling.
//
// PostgreSQL resolves the name under the current search_path and stores it with its schema, quoted according to the
// current quote_all_identifiers. Invariant: the pooler keeps that stored form, and sets it under the quoting that the
// form implies, so that the order in which settings are restored has no effect.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "pool/connection/parameters.h"

namespace pgdba::pool {

inline constexpr std::string_view kTextSearchConfig = "default_text_search_config";

// A boolean expression that sets it and leaves quote_all_identifiers as it was.
std::string set_text_search_config(std::string_view config, bool local);
// `call` is a boolean expression that sets the parameter whose name is in column n, for a row of each of `settings`.
std::string with_text_search_config(const std::string& call, const std::vector<Setting>& settings);

}  // namespace pgdba::pool
