#include "ops/import/dump_header.h"

#include "base/sql_lexer.h"

namespace pgdba::ops::imports {

namespace {

// The text of a string with its doubled quotes resolved. Token::value() would replace characters outside of ASCII.
std::string string_value(const sql::Token& token) {
  std::string out;
  for (size_t i = 0; i < token.text.size(); i += token.text[i] == '\'' ? 2 : 1) out += token.text[i];
  return out;
}

DatabaseLocale read_locale_clauses(sql::Lexer& lexer) {
  DatabaseLocale out;
  std::string keyword;
  for (sql::Token token = lexer.next(); !token.is_end() && !token.is(';'); token = lexer.next()) {
    if (!token.is('=')) {
      keyword = lower(token.text);
      continue;
    }
    const std::string value = string_value(lexer.next());
    if (keyword == "encoding") out.encoding = value;
    if (keyword == "locale" || keyword == "lc_collate") out.collate = value;
    if (keyword == "locale" || keyword == "lc_ctype") out.ctype = value;
    if (keyword == "locale_provider" && value != "libc") out.provider = value;
    if (keyword == "icu_locale" || keyword == "builtin_locale") out.provider_locale = value;
    if (keyword == "icu_rules") out.icu_rules = value;
  }
  return out;
}

}  // namespace

Result<DumpHeader> parse_dump_header(std::string_view script) {
  DumpHeader out;
  sql::Lexer lexer(script);
  const auto position = [&] { return script.size() - lexer.remaining(); };
  for (sql::Token token = lexer.next(); !token.is_end(); token = lexer.next()) {
    if (token.is('\\')) {  // a command of psql, which has its own quoting and ends with the line
      script = script.substr(std::min(script.find('\n', position()), script.size()));
      lexer = sql::Lexer(script);
    } else if (token.is_any({"create", "alter"}) && lexer.next().is("database") && lexer.next().is_name()) {
      if (token.is("create")) {
        out.locale = read_locale_clauses(lexer);
      } else if (lexer.next().is("set")) {
        const size_t start = position();
        const std::string name = lower(lexer.peek().text);
        while (!token.is_end() && !token.is(';')) token = lexer.next();
        if (name != "default_transaction_read_only" && !name.contains("_tablespace"))
          out.settings.emplace_back(trim(script.substr(start, position() - 1 - start)));
      }
    }
  }
  if (out.locale.encoding.empty()) return fail(Errc::invalid, "the dump does not define its database");
  return out;
}

}  // namespace pgdba::ops::imports
