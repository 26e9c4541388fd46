// Names that can precede a parenthesis without changing the session: keywords and most built-in functions.
#pragma once

#include <string_view>

namespace pgdba::pool {

// False for every other name, including the built-in functions that change the session or run arbitrary queries.
bool is_stateless_builtin(std::string_view name);
// These leave the session unchanged too, but matter to transaction recovery.
bool is_writing_builtin(std::string_view name);
bool is_unrepeatable_builtin(std::string_view name);

}  // namespace pgdba::pool
