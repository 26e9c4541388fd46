// The version of pgdba. It is set only here; tools/package reads it from this file.
#pragma once

#include <string_view>

namespace pgdba {

inline constexpr std::string_view kVersion = "1.1.0";
// The Patroni version that the agent reports. Patroni's tools compare it, so it must be numeric.
inline constexpr std::string_view kPatroniVersion = "4.1.4";

// The abbreviated Git commit, or "unknown". Only the executable defines it (cmake/commit.cmake), so that a new commit
// does not relink the test programs.
std::string_view source_commit();

}  // namespace pgdba
