// Secrets that a name announces: password: x, PASSWORD 'x', "token": "x", --secret=x.
#include <algorithm>
#include <array>

#include "base/text.h"
#include "doctor/spans.h"

namespace pgdba::doctor {

namespace {

bool is_word(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' || c == '-' || c == '.';
}
bool is_blank(char c) {
  return c == ' ' || c == '\t';
}
bool is_quote(char c) {
  return c == '\'' || c == '"' || c == '\\';
}

size_t end_of_line(std::string_view text, size_t at) {
  return std::min(text.find('\n', at), text.size());
}

size_t skip_blanks(std::string_view text, size_t at) {
  while (at < text.size() && is_blank(text[at])) ++at;
  return at;
}

// Behind a quote: '', "" and \" inside of a text do not end it. Texts in texts are quoted by several characters, which
// end them, too.
size_t end_of_quoted(std::string_view text, size_t begin, std::string_view quote) {
  if (quote.size() > 1) return std::min(text.find(quote, begin), end_of_line(text, begin));
  for (size_t at = begin; at < text.size(); ++at) {
    if (text[at] == '\\') {
      ++at;
    } else if (text[at] == quote[0]) {
      if (at + 1 >= text.size() || text[at + 1] != quote[0]) return at;
      ++at;
    }
  }
  return text.size();
}

size_t end_of_brackets(std::string_view text, size_t open) {
  int depth = 0;
  for (size_t at = open; at < text.size(); ++at) {
    if (text[at] == '{' || text[at] == '[') ++depth;
    if ((text[at] == '}' || text[at] == ']') && --depth == 0) return at;
  }
  return text.size();
}

// YAML: the lines below a key that are further to the right than its own.
size_t end_of_block(std::string_view text, size_t key) {
  const size_t line = text.rfind('\n', key) == std::string_view::npos || key == 0 ? 0 : text.rfind('\n', key) + 1;
  const size_t indent = skip_blanks(text, line) - line;
  size_t at = end_of_line(text, key);
  while (at < text.size()) {
    const size_t next = at + 1, first = skip_blanks(text, next);
    if (first < text.size() && text[first] != '\n' && first - next <= indent) break;
    at = end_of_line(text, next);
  }
  return at;
}

// "&anchor x", "!!str x", "x  # why" are x.
Span plain_value(std::string_view text, size_t begin, size_t end) {
  while (begin < end && (text[begin] == '&' || text[begin] == '!')) {
    const size_t blank = text.find(' ', begin);
    if (blank == std::string_view::npos || blank >= end) break;
    begin = skip_blanks(text, blank);
  }
  const size_t comment = text.substr(begin, end - begin).find(" #");
  if (comment != std::string_view::npos) end = begin + comment;
  while (end > begin && (is_blank(text[end - 1]) || text[end - 1] == '\r')) --end;
  return {begin, end};
}

// {password: x, username: y} is x; the whole line goes all the same, for x may have a comma in it.
void add_line(std::string_view text, size_t begin, std::vector<Span>& out) {
  const size_t end = end_of_line(text, begin);
  const Span value = plain_value(text, begin, end);
  out.push_back({begin, end, false});
  out.push_back(value);
  const size_t comma = text.substr(0, value.end).find_first_of(",}", value.begin);
  if (comma != std::string_view::npos) out.push_back({value.begin, comma});
}

// Returns the position at which to continue. Text within brackets does not need to be scanned again.
size_t add_value(std::string_view text, size_t key, size_t begin, bool to_end_of_line, std::vector<Span>& out) {
  if (begin >= text.size() || text[begin] == '\n' || text[begin] == '\r' || text[begin] == '|' || text[begin] == '>') {
    const size_t end = end_of_block(text, key);
    const Span value =
        plain_value(text, std::min(text.find_first_not_of(" \t\r\n", end_of_line(text, begin)), end), end);
    out.push_back({begin, end, false});
    out.push_back(value);
    return begin;
  }
  if (text[begin] == '{' || text[begin] == '[') {
    const size_t end = end_of_brackets(text, begin);
    out.push_back({begin + 1, end, false});
    return end;
  }
  size_t quote = begin;
  while (quote < text.size() && is_quote(text[quote])) ++quote;
  if (quote > begin) {
    // Behind '' and a blank there is rather nothing at all than a password that begins with a blank.
    const bool empty = quote - begin > 1 && quote < text.size() && (is_blank(text[quote]) || text[quote] == '\n');
    out.push_back({quote, end_of_quoted(text, quote, text.substr(begin, quote - begin)), !empty});
    return begin;
  }
  if (to_end_of_line) {
    add_line(text, begin, out);
    return begin;
  }
  size_t end = std::min(text.find_first_of(" \t\r\n", begin), text.size());
  while (end > begin && std::string_view("'\"),;]}").find(text[end - 1]) != std::string_view::npos) --end;
  out.push_back({begin, end});
  return begin;
}

// PASSWORD 'x', PASSWORD E'x', PASSWORD $$x$$, --password x; also "password x", which may be a typing error.
void add_next_word(std::string_view text, size_t begin, std::vector<Span>& out) {
  const size_t quote = text.substr(begin, 3).find_first_of("'$");
  if (quote != std::string_view::npos) {
    if (auto literal = next_literal(text, begin, text.size())) out.push_back({literal->begin, literal->end});
  } else if (text[begin] == '"') {
    out.push_back({begin + 1, end_of_quoted(text, begin + 1, "\"")});
  } else if (!text.substr(begin).starts_with(
                 "authentication ")) {  // "password authentication failed" is what a log has most
    out.push_back({begin, std::min(text.find_first_of(" \t\r\n;", begin), text.size()), false});
  }
}

}  // namespace

bool names_secret(std::string_view name) {
  static constexpr std::array<std::string_view, 19> kParts = {
      "pass",       "pwd",           "secret",     "token",       "credential",  "apikey",   "api_key",
      "api-key",    "access_key",    "access-key", "private_key", "account_key", "auth_key", "client_key",
      "server_key", "authorization", "cookie",     "signature",   ".salt"};
  static constexpr std::array<std::string_view, 11> kHarmless = {"password_encryption",
                                                                 "md5_password_warnings",
                                                                 "pgpass",
                                                                 "passed",
                                                                 "passes",
                                                                 "passing",
                                                                 "passive",
                                                                 "bypass",
                                                                 "compass",
                                                                 "password_required",
                                                                 "passwordcheck"};
  const std::string word = lower(name);
  if (word.ends_with("file") || word.ends_with("_path") || std::ranges::find(kHarmless, word) != kHarmless.end())
    return false;
  return std::ranges::any_of(kParts, [&](std::string_view part) { return word.find(part) != std::string::npos; });
}

void find_named(std::string_view text, std::vector<Span>& out) {
  for (size_t begin = 0, end = 0; begin < text.size(); begin = std::max(end, begin + 1)) {
    end = begin;
    while (end < text.size() && is_word(text[end])) ++end;
    const std::string_view name = text.substr(begin, end - begin);
    const bool query = name.ends_with("_query");
    if (name.size() < 3 || (!query && !names_secret(name))) continue;
    size_t at = end;
    while (at < text.size() && is_quote(text[at])) ++at;
    const size_t mark = skip_blanks(text, at);
    const bool marked = mark < text.size() && (text[mark] == '=' || text[mark] == ':');
    const size_t value = skip_blanks(text, marked ? mark + (text.substr(mark, 2) == "=>" ? 2 : 1) : mark);
    if (query) {
      if (marked) find_literals(text, value, end_of_line(text, value), out);
    } else if (marked) {
      end = add_value(text, begin, value, text[mark] == ':' || mark > at || value > mark + 1, out);
    } else if (value > end && value < text.size() && text[value] != '\n') {
      add_next_word(text, value, out);
    }
  }
}

}  // namespace pgdba::doctor
