// Queries that return a statement for each library in use. The statement fails on a server that cannot load it.
#pragma once

#include <string>
#include <string_view>

namespace pgdba::upgrade {

// For the functions of the current database.
inline constexpr const char* kFunctionLibraries = R"(
  SELECT DISTINCT format('LOAD %L', probin) FROM pg_proc WHERE probin IS NOT NULL AND oid >= 16384
    AND prolang = (SELECT oid FROM pg_language WHERE lanname = 'c'))";

// For `setting` of the roles and databases: session_preload_libraries or local_preload_libraries.
std::string preloaded_libraries_query(std::string_view setting);

}  // namespace pgdba::upgrade
