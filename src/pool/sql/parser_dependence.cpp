#include "pool/sql/parser_dependence.h"

#include <algorithm>
#include <array>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "base/text.h"
#include "pool/session/parameters.h"
#include "pool/sql/traces.h"

namespace pgdba::pool {

namespace {

using sql::Lexer;
using sql::Token;

bool depends_on_lexer(std::string_view text) {
  return std::ranges::any_of(text, [](char c) { return c == '\\' || static_cast<unsigned char>(c) >= 0x80; });
}

bool is_ambiguous_input(const std::string& value) {
  constexpr std::array<std::string_view, 5> kTimes{"now", "today", "tomorrow", "yesterday", "allballs"};
  if (std::ranges::any_of(value, sql::is_digit)) return true;
  const std::string text = lower(value);
  if (text.find('{') != text.npos && text.find("null") != text.npos) return true;
  // These words are date and time input unless they are part of a longer one.
  for (auto word = text.begin(); word != text.end();) {
    const auto is_alphabetic = [](char c) { return c >= 'a' && c <= 'z'; };
    const auto end = std::find_if_not(word, text.end(), is_alphabetic);
    if (std::ranges::count(kTimes, std::string_view(word, end)) != 0) return true;
    word = std::find_if(end, text.end(), is_alphabetic);
  }
  return false;
}

// Skips parentheses and casts to a character type.
Token next_operand_or_operator(Lexer& lexer) {
  Token token = lexer.next();
  while (token.is('(') || token.is(')') || token.is(':') || token.is_any({"cast", "as", "text", "varchar"}))
    token = lexer.next();
  if (token.is('$')) lexer.next();  // the parameter's number
  return token;
}

// Adds the strings that it passes to `strings`.
bool has_parser_set_command(std::string_view text, std::vector<std::string>& strings) {
  Lexer lexer(text);
  for (Token before, token = lexer.next(); !token.is_end(); before = token, token = lexer.next()) {
    if (token.kind == Token::Kind::string) strings.push_back(token.value());
    const bool begins = before.is_end() || before.is(';') || before.is_any({"begin", "then", "else", "loop"});
    if (!begins || !token.is("set")) continue;
    Lexer ahead = lexer;
    Token name = ahead.next();
    if (name.is_any({"local", "session"})) name = ahead.next();
    if (name.is_any({"time", "xml"}) || is_read_by_parser(lower(name.text))) return true;  // TIME ZONE, XML OPTION
  }
  return false;
}

}  // namespace

uint32_t parser_kinds(std::string_view setting) {
  const auto lexer_settings = std::span(kParserSettings).first(kLexerSettings);
  if (setting == "all" || std::ranges::count(lexer_settings, setting) != 0) return trace::parsing;
  return is_read_by_parser(setting) ? trace::parser : 0;
}

bool mentions_parser_setting(std::string_view bytes) {
  const std::string text = lower(bytes);
  return std::ranges::any_of(kParserSettings, [&](std::string_view name) { return text.find(name) != text.npos; });
}

bool body_sets_parser_setting(std::string_view body) {
  constexpr int kMaxNesting = 4;
  const bool calls = lower(body).find("set_config") != std::string::npos;
  std::vector<std::string> texts{std::string(body)};
  for (int nesting = 0; nesting < kMaxNesting; ++nesting) {
    for (const std::string& text : std::exchange(texts, {})) {
      if ((calls && is_read_by_parser(lower(text))) || has_parser_set_command(text, texts)) return true;
    }
  }
  return !texts.empty();
}

bool is_bound_or_custom_name(Lexer lexer) {
  const Token first = next_operand_or_operator(lexer), second = next_operand_or_operator(lexer);
  const auto has_prefix = [](const Token& token) {
    return token.kind == Token::Kind::string && token.verbatim && token.text.find('.') < token.text.find('%');
  };
  if (first.kind == Token::Kind::string) return has_prefix(first) && second.is('|');
  if (first.is_any({"concat", "format"})) return has_prefix(second) && next_operand_or_operator(lexer).is(',');
  return first.is('$') && second.is(',');
}

bool depends_on_settings(std::string_view text) {
  if (depends_on_lexer(text)) return true;
  // The constants of other commands are interpreted when they are executed.
  bool analyzed = false, constants = false;
  Lexer lexer(text);
  for (Token before, token = lexer.next(); !token.is_end(); before = token, token = lexer.next()) {
    analyzed = analyzed || token.is_any({"select", "insert", "update", "delete", "merge", "values", "call"});
    const bool compares_null = (token.is("null") && (before.is('=') || before.is('('))) || before.is("null");
    constants = constants || token.kind == Token::Kind::string || (compares_null && text.find('=') != text.npos);
  }
  return analyzed && constants;
}

bool body_depends_on_settings(std::string_view body) {
  if (depends_on_lexer(body)) return true;
  Lexer lexer(body);
  Token earlier, before;
  for (Token token = lexer.next(); !token.is_end(); token = lexer.next()) {
    if (token.is('(') || token.is(')')) continue;
    if (token.kind == Token::Kind::string && is_ambiguous_input(token.value())) return true;
    if (token.is("xml")) return true;
    // transform_null_equals; ":=" is an assignment.
    if ((token.is("null") && before.is('=') && !earlier.is(':')) || (token.is('=') && before.is("null"))) return true;
    earlier = before;
    before = token;
  }
  return false;
}

}  // namespace pgdba::pool
