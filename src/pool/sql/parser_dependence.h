// Which texts can change the settings that PostgreSQL reads while parsing (kParserSettings), and which depend on them.
//
// Invariant: clients share a prepared statement across different values of these settings only if its meaning is the
// same under all of them. In doubt, a text changes them and depends on them.
#pragma once

#include <cstdint>
#include <string_view>

#include "base/sql_lexer.h"

namespace pgdba::pool {

// The kinds trace::parser and trace::lexer for a change of this setting, or of "all".
uint32_t parser_kinds(std::string_view setting);
// For the first argument of set_config(), before which `lexer` stands: whether it is a parameter, whose value is
// examined at the Bind, or begins with the prefix of a custom setting.
bool is_bound_or_custom_name(sql::Lexer lexer);
// False if the text has the same meaning under all values of the settings that PostgreSQL reads while parsing.
bool depends_on_settings(std::string_view text);

}  // namespace pgdba::pool
