// Which texts can change the settings that PostgreSQL reads while parsing (kParserSettings), and which depend on them.
//
// Invariant: clients share a prepared statement across different values of these settings only if its meaning is the
// same under all of them. In doubt, a text changes them and depends on them.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

#include "base/sql_lexer.h"

namespace pgdba::pool {

// The settings that PostgreSQL reads while it parses a statement and converts its constants, apart from search_path and
// the role.
inline constexpr std::array<std::string_view, 11> kParserSettings{
    "client_encoding", "standard_conforming_strings", "backslash_quote", "datestyle",   "intervalstyle",
    "timezone",        "timezone_abbreviations",      "lc_monetary",     "array_nulls", "transform_null_equals",
    "xmloption"};
inline constexpr size_t kLexerSettings = 3;  // the first ones, which affect every kind of statement
bool is_read_by_parser(std::string_view name);

// The kinds trace::parser and trace::lexer for a change of this setting, or of "all".
uint32_t parser_kinds(std::string_view setting);
// For the first argument of set_config(), before which `lexer` stands: whether it is a parameter, whose value is
// examined at the Bind, or begins with the prefix of a custom setting.
bool is_bound_or_custom_name(sql::Lexer lexer);
// False if the text has the same meaning under all values of the settings that PostgreSQL reads while parsing.
bool depends_on_settings(std::string_view text);

bool is_plain(std::string_view value);  // printable ASCII, which means the same in every encoding
inline bool is_identity(std::string_view name) {
  return name == "role" || name == "session_authorization";
}
// Whether the same names may mean other tables when this setting changes: search_path may hold "$user".
inline bool moves_names(std::string_view name) {
  return name == "search_path" || is_identity(name);
}

}  // namespace pgdba::pool
