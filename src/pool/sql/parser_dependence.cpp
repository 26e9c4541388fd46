#include "pool/sql/parser_dependence.h"

#include <algorithm>
#include <span>

#include "pool/sql/traces.h"

namespace pgdba::pool {

namespace {

using sql::Lexer;
using sql::Token;

bool depends_on_lexer(std::string_view text) {
  return std::ranges::any_of(text, [](char c) { return c == '\\' || static_cast<unsigned char>(c) >= 0x80; });
}

// Skips parentheses and casts to a character type.
Token next_operand_or_operator(Lexer& lexer) {
  Token token = lexer.next();
  while (token.is('(') || token.is(')') || token.is(':') || token.is_any({"cast", "as", "text", "varchar"}))
    token = lexer.next();
  if (token.is('$')) lexer.next();  // the parameter's number
  return token;
}

}  // namespace

bool is_read_by_parser(std::string_view name) {
  return std::ranges::find(kParserSettings, name) != kParserSettings.end();
}

uint32_t parser_kinds(std::string_view setting) {
  const auto lexer_settings = std::span(kParserSettings).first(kLexerSettings);
  if (setting == "all" || std::ranges::count(lexer_settings, setting) != 0) return trace::parsing;
  return is_read_by_parser(setting) ? trace::parser : 0;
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

bool is_plain(std::string_view value) {
  return std::all_of(value.begin(), value.end(), [](char c) { return c >= ' ' && c <= '~'; });
}

}  // namespace pgdba::pool
