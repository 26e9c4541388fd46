// PostgreSQL's tokens, as far as is needed to tell keywords and names from quoted text and comments.
//
// Invariant: any sequence of bytes is read to its end, and every token is a view of it. Where the end of a string
// depends on standard_conforming_strings or on the client encoding, ambiguous() is true.
#pragma once

#include <algorithm>
#include <cstdint>
#include <initializer_list>
#include <string>
#include <string_view>

#include "base/text.h"

namespace pgdba::sql {

constexpr bool is_letter(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_' || static_cast<unsigned char>(c) >= 0x80;
}
constexpr bool is_digit(char c) {
  return c >= '0' && c <= '9';
}
constexpr bool is_word(char c) {
  return is_letter(c) || is_digit(c) || c == '$';
}
constexpr char to_lower(char c) {
  return c >= 'A' && c <= 'Z' ? static_cast<char>(c | 0x20) : c;
}

// Ignores the case of `text`; `word` is in lower case.
constexpr bool equals_word(std::string_view text, std::string_view word) {
  if (text.size() != word.size()) return false;
  for (size_t at = 0; at < word.size(); ++at) {
    if (to_lower(text[at]) != word[at]) return false;
  }
  return true;
}
constexpr bool equals_any_word(std::string_view text, std::initializer_list<std::string_view> words) {
  return std::ranges::any_of(words, [&](std::string_view word) { return equals_word(text, word); });
}

struct Token {
  enum class Kind : uint8_t { end, word, identifier, string, number, symbol };
  Kind kind = Kind::end;
  std::string_view text;  // without the quotes; a symbol is one character
  bool verbatim = true;   // `text` is the value: it has no escapes, doubled quotes or continuation lines
  char escape = 0;        // the character that begins an escape; 0: there is none
  bool unicode = false;   // written with U&

  [[nodiscard]] bool is(std::string_view word) const {
    return kind == Kind::word && text.size() == word.size() && iequals(text, word);
  }
  [[nodiscard]] bool is_any(std::initializer_list<std::string_view> words) const {
    return kind == Kind::word && equals_any_word(text, words);
  }
  [[nodiscard]] bool is(char symbol) const { return kind == Kind::symbol && text[0] == symbol; }
  [[nodiscard]] bool is_name() const { return kind == Kind::word || kind == Kind::identifier; }
  [[nodiscard]] bool is_end() const { return kind == Kind::end; }
  [[nodiscard]] std::string name() const { return kind == Kind::word ? lower(text) : value(); }
  // The text with its escapes resolved. An escaped character outside of ASCII becomes '?'.
  [[nodiscard]] std::string value() const;
};

// Quoting::standard: standard_conforming_strings is on, and no character of the encoding contains an ASCII byte.
// Lexer::ambiguous() can then be ignored.
enum class Quoting : uint8_t { unknown, standard };

// Copy it to look ahead.
class Lexer {
 public:
  // The value of standard_conforming_strings.
  enum class Strings : uint8_t { standard, escapes };
  explicit Lexer(std::string_view sql, Strings strings = Strings::standard, Quoting quoting = Quoting::unknown)
      : rest_(sql), strings_(strings), quoting_(quoting) {}

  Token next();
  [[nodiscard]] Token peek() const { return Lexer(*this).next(); }
  [[nodiscard]] size_t remaining() const { return rest_.size(); }  // bytes behind the last token
  // Of the tokens read so far.
  [[nodiscard]] bool ambiguous() const { return ambiguous_; }

 private:
  std::string_view take(size_t size);
  void skip_blanks();
  Token word();
  [[nodiscard]] bool continues_word(size_t at) const;
  char unicode_escape();
  Token identifier();
  Token string(bool escape_prefix);
  Token dollar_quoted();

  std::string_view rest_;
  Strings strings_;
  Quoting quoting_;
  bool ambiguous_ = false;
  bool in_parameter_ = false;  // between the dollar sign and the number
};

}  // namespace pgdba::sql
