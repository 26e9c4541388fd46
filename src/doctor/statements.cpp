// Redacts PostgreSQL's logs: the values in statements and their parameters are confidential.
#include <algorithm>
#include <array>

#include "base/sql_lexer.h"
#include "base/text.h"
#include "doctor/spans.h"

namespace pgdba::doctor {

namespace {

constexpr std::array<std::string_view, 10> kMarks = {"STATEMENT:", "statement:",  "QUERY:",   "query:", "CONTEXT:",
                                                     "DETAIL:",    "parameters:", "execute ", "parse ", "bind "};

bool begins_record(std::string_view line) {
  return line.starts_with('{') || (line.size() > 5 && line[4] == '-' &&
                                   std::ranges::all_of(line.substr(0, 4), [](char c) { return c >= '0' && c <= '9'; }));
}

void between(std::string_view text, size_t begin, size_t end, std::string_view open, char close,
             std::vector<Span>& out) {
  for (size_t at = text.find(open, begin); at < end; at = text.find(open, at + open.size())) {
    out.push_back({at + open.size(), std::min({text.find(close, at + open.size()), end}), false});
  }
}

void read_record(std::string_view log, size_t begin, size_t end, std::vector<Span>& out) {
  between(log.substr(0, end), begin, end, "at or near \"", '"', out);
  const std::string_view record = log.substr(begin, end - begin);
  if (record.find("invalid ") != std::string_view::npos)
    between(log.substr(0, end), begin, end, ": \"", '"', out);  // … syntax for type integer: "x"
  size_t statement = std::string_view::npos;
  for (std::string_view mark : kMarks) {
    const size_t at = record.find(mark);
    if (at != std::string_view::npos) statement = std::min(statement, at + mark.size());
  }
  if (statement == std::string_view::npos) return;
  const std::string words = lower(record.substr(statement));
  if (words.find("password") != std::string::npos || words.find("secret") != std::string::npos) {
    out.push_back({begin + statement, end, false});
    return;
  }
  find_literals(log, begin + statement, end, out);
  for (const char* open : {"=(", "contains ("})
    between(log.substr(0, end), begin + statement, end, open, '\n', out);  // Key (id)=(7) already exists
}

}  // namespace

std::optional<Span> next_literal(std::string_view text, size_t begin, size_t end) {
  text = text.substr(0, end);
  for (size_t at = begin; at < text.size(); ++at) {
    // The text around a literal is not SQL, so quoted names and comments must not hide one.
    if (text[at] != '\'' && text[at] != '$') continue;
    sql::Lexer lexer(text.substr(at));
    const sql::Token token = lexer.next();
    if (token.kind != sql::Token::Kind::string) continue;
    const auto first = static_cast<size_t>(token.text.data() - text.data());
    return Span{first, lexer.ambiguous() ? text.size() : first + token.text.size(), false};
  }
  return std::nullopt;
}

void find_literals(std::string_view text, size_t begin, size_t end, std::vector<Span>& out) {
  while (auto literal = next_literal(text, begin, end)) {
    out.push_back(*literal);
    const bool quoted = text[literal->begin - 1] == '\'';
    begin = literal->end + 1;
    if (!quoted) begin = std::min(text.find('$', begin), end) + 1;  // behind the closing tag
  }
}

void find_statements(std::string_view log, std::vector<Span>& out) {
  size_t record = 0;
  for (size_t line = 0; line < log.size();) {
    const size_t next = std::min(log.find('\n', line), log.size() - 1) + 1;
    if (next >= log.size() || begins_record(log.substr(next))) {
      read_record(log, record, next >= log.size() ? log.size() : next - 1, out);
      record = next;
    }
    line = next;
  }
}

}  // namespace pgdba::doctor
