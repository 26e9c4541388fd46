// The names of PostgreSQL's own settings, of versions 10 to 19 together.
//
// For what must be known where no postgres program is at hand: whether a name is a slip of the keyboard, and whether
// the words true and false are a switch or the text itself (as a command, `true` succeeds always). Settings of
// extensions have a dot in their name; nothing is known of them.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace pgdba::model {

bool is_postgres_setting(std::string_view lower_name);
// The one that was meant, if `lower_name` is close to it.
std::optional<std::string> nearest_postgres_setting(std::string_view lower_name);

// Whether it takes any text, such as a command.
bool is_text_setting(std::string_view lower_name);
// PostgreSQL's text for a value that JSON or YAML holds as a boolean.
std::string boolean_setting_text(std::string_view lower_name, bool value);

}  // namespace pgdba::model
