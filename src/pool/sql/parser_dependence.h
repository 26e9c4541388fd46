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
// Whether the name of such a setting occurs anywhere in these bytes, in any letter case.
bool mentions_parser_setting(std::string_view bytes);
// Whether a PL/pgSQL body, or a string that it may execute, has a SET command for such a setting, or has both
// set_config() and a string that is the name of one.
bool body_sets_parser_setting(std::string_view body);
// For the first argument of set_config(), before which `lexer` stands: whether it is a parameter, whose value is
// examined at the Bind, or begins with the prefix of a custom setting.
bool is_bound_or_custom_name(sql::Lexer lexer);
// False if the text has the same meaning under all values of the settings that PostgreSQL reads while parsing.
bool depends_on_settings(std::string_view text);
// An estimate of the same for the body of an SQL or PL/pgSQL function, used only where a change of these settings is
// merely possible. A string counts if it can be a date, a time, an interval, money, XML or an array with a null.
bool body_depends_on_settings(std::string_view body);

}  // namespace pgdba::pool
