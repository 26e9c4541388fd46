// The names that the scanner knows: keywords and most built-in functions.
#pragma once

#include <cstdint>
#include <string_view>

namespace pgdba::pool {

namespace word_class {
// Built-in functions that leave the session unchanged.
inline constexpr uint16_t stateless = 1;
inline constexpr uint16_t writing = 2;
inline constexpr uint16_t unrepeatable = 4;
// Keywords that cannot be the name of a function unless they are quoted or qualified.
inline constexpr uint16_t reserved = 8;
inline constexpr uint16_t column_name = 16;  // these can be the name of a column or table
inline constexpr uint16_t syntax = reserved | column_name;
// Keywords that an expression can follow. After any other word, a name before a parenthesis is not a call.
inline constexpr uint16_t prefix = 32;
inline constexpr uint16_t unreserved_prefix = 64;  // unless the word is itself an operand
inline constexpr uint16_t local_prefix = 128;      // only in one construct
inline constexpr uint16_t any_prefix = prefix | unreserved_prefix | local_prefix;
// Keywords that can stand between an operand and a parenthesis, and can also be the name of a function.
inline constexpr uint16_t infix = 256;
// Keywords that change the state of CallFinder.
inline constexpr uint16_t clause = 512;
// Built-in functions that leave a resource of the server process, which no reset clears.
inline constexpr uint16_t holding = 1024;
inline constexpr uint16_t creates_slot = 2048;  // only if the slot is temporary
}  // namespace word_class

// The bits of word_class, without regard to case; 0 for an unknown word.
uint16_t classify_word(std::string_view word);

// Whether this keyword, built-in function or view yields a setting or depends on the role. `name` is in lower case.
bool reads_setting_or_role(std::string_view name);

// Whether this name, in lower case, may be a catalog, a statistics view, or a built-in function whose result depends on
// the server's identity, settings, clock or transactions. `called`: a parenthesis follows.
bool depends_on_server(std::string_view name, bool called);

// False for every other name, including the built-in functions that change the session or run arbitrary queries.
inline bool is_stateless_builtin(std::string_view name) {
  return (classify_word(name) & (word_class::stateless | word_class::syntax)) != 0;
}

}  // namespace pgdba::pool
