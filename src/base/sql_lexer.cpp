#include "base/sql_lexer.h"

#include <algorithm>
#include <charconv>
#include <utility>

namespace pgdba::sql {

namespace {

constexpr bool is_high(char c) {
  return static_cast<unsigned char>(c) >= 0x80;
}

size_t block_comment_size(std::string_view text) {
  size_t at = 2;
  for (int depth = 1; depth > 0 && at < text.size(); ++at) {
    const std::string_view two = text.substr(at, 2);
    if (two != "/*" && two != "*/") continue;
    depth += two == "/*" ? 1 : -1;
    ++at;
  }
  return at;
}

// A string continues after white space that contains a newline. Returns the position of the quote that reopens it, or
// 0.
size_t continuation(std::string_view text, size_t at) {
  bool newline = false;
  while (at < text.size()) {
    if (text.substr(at, 2) == "--") {
      at = std::min(text.find_first_of("\n\r", at), text.size());
    } else if (is_space(text[at])) {
      newline = newline || text[at] == '\n' || text[at] == '\r';
      ++at;
    } else {
      return newline && text[at] == '\'' ? at : 0;
    }
  }
  return 0;
}

char take_code(std::string_view& text, size_t prefix, size_t digits, int base) {
  unsigned code = 0;
  const char* end =
      std::from_chars(text.data() + prefix, text.data() + std::min(text.size(), prefix + digits), code, base).ptr;
  text.remove_prefix(static_cast<size_t>(end - text.data()));
  return code < 0x80 ? static_cast<char>(code) : '?';
}

// `text` follows the escape character and is not empty.
char take_escape(std::string_view& text, const Token& token) {
  const char first = text[0];
  if (first != token.escape) {
    if (token.unicode) return first == '+' ? take_code(text, 1, 6, 16) : take_code(text, 0, 4, 16);
    if (first >= '0' && first <= '7') return take_code(text, 0, 3, 8);
    if (const size_t kind = std::string_view("xuU").find(first); kind != text.npos)
      return take_code(text, 1, size_t{2} << kind, 16);
  }
  text.remove_prefix(1);
  const size_t control = token.unicode ? text.npos : std::string_view("bfnrt").find(first);
  return control == text.npos ? first : "\b\f\n\r\t"[control];
}

}  // namespace

std::string Token::value() const {
  if (verbatim) return std::string(text);
  const char quote = kind == Kind::identifier ? '"' : '\'';
  std::string result;
  for (std::string_view rest = text; !rest.empty();) {
    const char c = rest[0];
    rest.remove_prefix(1);
    if (rest.empty() || (c != quote && c != escape)) {
      result += c;
    } else if (c == escape) {
      result += take_escape(rest, *this);
    } else {
      if (rest[0] == quote) result += quote;
      rest.remove_prefix(continuation(rest, 0) + 1);
    }
  }
  return result;
}

std::string_view Lexer::take(size_t size) {
  const std::string_view taken = rest_.substr(0, size);
  rest_.remove_prefix(taken.size());
  return taken;
}

void Lexer::skip_blanks() {
  while (!rest_.empty()) {
    if (is_space(rest_[0]))
      rest_.remove_prefix(1);
    else if (rest_.starts_with("--"))
      take(rest_.find_first_of("\n\r"));
    else if (rest_.starts_with("/*"))
      take(block_comment_size(rest_));
    else
      return;
  }
}

Token Lexer::next() {
  skip_blanks();
  if (rest_.empty()) return {};
  const char first = rest_[0];
  if (first == '\'') return string(false);
  if (first == '"') return identifier();
  if (is_letter(first)) return word();
  if (first == '$') {
    if (const Token body = dollar_quoted(); !body.is_end()) return body;
    in_parameter_ = rest_.size() > 1 && is_digit(rest_[1]);
  }
  if (!is_digit(first)) return {Token::Kind::symbol, take(1)};
  // The dot in $1.name selects a field or calls a function.
  if (std::exchange(in_parameter_, false)) return {Token::Kind::number, take(rest_.find_first_not_of("0123456789"))};
  size_t size = 1;
  // Two dots are the range operator of PL/pgSQL.
  while (size < rest_.size() && (is_word(rest_[size]) || (rest_[size] == '.' && rest_.substr(size, 2) != ".."))) ++size;
  return {Token::Kind::number, take(size)};
}

// In client encodings such as SJIS, the second byte of a character can be ASCII punctuation from '@' on.
bool Lexer::continues_word(size_t at) const {
  return is_word(rest_[at]) || (quoting_ == Quoting::unknown && is_high(rest_[at - 1]) && rest_[at] >= '@');
}

Token Lexer::word() {
  size_t size = 1;
  while (size < rest_.size() && continues_word(size)) ++size;
  const Token token{Token::Kind::word, take(size)};
  if (size != 1) return token;
  const char prefix = to_lower(token.text[0]);
  if (prefix == 'u' && (rest_.starts_with("&'") || rest_.starts_with("&\""))) {
    rest_.remove_prefix(1);
    Token unicode = rest_[0] == '"' ? identifier() : string(false);
    unicode.unicode = true;
    unicode.escape = unicode_escape();
    unicode.verbatim = unicode.verbatim && unicode.text.find(unicode.escape) == std::string_view::npos;
    return unicode;
  }
  const bool is_prefix = std::string_view("benx").find(prefix) != std::string_view::npos;
  return is_prefix && rest_.starts_with('\'') ? string(prefix == 'e') : token;
}

// Consumes a UESCAPE clause and returns its character. It does not call next(), which could recurse without a limit.
char Lexer::unicode_escape() {
  Lexer ahead = *this;
  ahead.skip_blanks();
  if (!iequals(ahead.take(7), "uescape")) return '\\';
  ahead.skip_blanks();
  const bool escapes = ahead.rest_.starts_with("e'") || ahead.rest_.starts_with("E'");
  if (escapes) ahead.take(1);
  Token literal;
  if (ahead.rest_.starts_with('\''))
    literal = ahead.string(escapes);
  else if (ahead.rest_.starts_with('$'))
    literal = ahead.dollar_quoted();
  const std::string value = literal.value();
  if (value.size() != 1) return '\\';
  *this = ahead;
  return value[0];
}

Token Lexer::identifier() {
  size_t end = rest_.find('"', 1);
  bool verbatim = true;
  for (; end != std::string_view::npos && rest_.substr(end, 2) == "\"\""; end = rest_.find('"', end + 2))
    verbatim = false;
  const Token token{Token::Kind::identifier, take(end).substr(1), verbatim};
  take(1);
  return token;
}

Token Lexer::string(bool escape_prefix) {
  const bool escapes = escape_prefix || strings_ == Strings::escapes;
  bool verbatim = true;
  size_t end = rest_.find('\'', 1);
  for (; end != std::string_view::npos; end = rest_.find('\'', end + 1)) {
    size_t backslashes = 0;
    while (rest_[end - 1 - backslashes] == '\\') ++backslashes;
    const bool odd = backslashes % 2 == 1;
    if ((odd && !escape_prefix) || (backslashes != 0 && is_high(rest_[end - 1 - backslashes]))) ambiguous_ = true;
    if (odd && escapes) continue;
    const size_t reopens = rest_.substr(end, 2) == "''" ? end + 1 : continuation(rest_, end + 1);
    if (reopens == 0) break;
    end = reopens;
    verbatim = false;
  }
  const std::string_view text = take(end).substr(1);
  take(1);
  return {Token::Kind::string, text, verbatim && text.find('\\') == std::string_view::npos, escapes ? '\\' : '\0'};
}

Token Lexer::dollar_quoted() {
  size_t tag = 1;
  while (tag < rest_.size() && continues_word(tag) && rest_[tag] != '$') ++tag;
  if (tag >= rest_.size() || rest_[tag] != '$' || (tag > 1 && is_digit(rest_[1]))) return {};
  const std::string_view mark = take(tag + 1);
  const Token token{Token::Kind::string, take(rest_.find(mark))};
  take(mark.size());
  return token;
}

}  // namespace pgdba::sql
