#include "pool/traces.h"

#include <algorithm>
#include <array>
#include <bit>
#include <cstring>

#include "base/sql_lexer.h"
#include "pool/builtin_functions.h"

namespace pgdba::pool {

namespace {

using sql::is_letter;
using sql::is_word;
using sql::to_lower;

// Its table cannot be pg_settings.
bool updates_plainly(std::string_view sql) {
  size_t at = std::string_view("update").size();
  while (at < sql.size() && (is_space(sql[at]) || sql[at] == '"')) ++at;
  if (at + 1 >= sql.size() || !is_letter(sql[at])) return false;
  const char first = to_lower(sql[at]), second = to_lower(sql[at + 1]);
  return (first != 'p' || second != 'g') && (first != 'o' || second != 'n');  // nor ONLY
}

// By their first letters: the statements that leave nothing unless a word further on does.
bool begins_plainly(std::string_view sql) {
  if (sql.size() < 4 || !is_letter(sql[0])) return false;
  const std::array<char, 3> at{to_lower(sql[0]), to_lower(sql[1]), to_lower(sql[2])};
  switch (at[0]) {
    case 's': return at[1] == 't' ? sql.size() < 20 : at[1] != 'e' || at[2] != 't';  // not SET
    case 'b': return sql.size() < 16;                                                // too short for READ WRITE
    case 'u': return at[1] == 'p' && updates_plainly(sql);
    case 'e': return at[1] != 'x';                  // not EXECUTE, EXPLAIN
    case 'c': return at[1] == 'o';                  // COMMIT, COPY
    case 'r': return at[2] != 's';                  // not RESET
    case 'd': return at[1] == 'e' && at[2] == 'l';  // DELETE
    case 'a':
    case 'l':
    case 'p': return false;  // ALTER, LISTEN, LOAD, PREPARE
    default: return true;
  }
}

// Where a second look is worth it: before a bracket, behind a semicolon, at the "mp" of "temp". For a byte and the one
// behind it, or for a vector of each.
template <typename Bytes>
auto is_of_interest(Bytes here, Bytes next) {
  return (here == '(') | (here == ';') | (((here | 0x20) == 'm') & ((next | 0x20) == 'p'));
}

bool is_suspect(std::string_view sql, size_t at) {
  if (sql[at] == ';')
    return std::any_of(sql.begin() + static_cast<std::ptrdiff_t>(at) + 1, sql.end(),
                       [](char c) { return !is_space(c) && c != '\0'; });
  if (sql[at] != '(')
    return at >= 2 && at + 1 < sql.size() && to_lower(sql[at - 2]) == 't' && to_lower(sql[at - 1]) == 'e' &&
           to_lower(sql[at + 1]) == 'p';
  bool new_line = false;
  for (; at > 0 && is_space(sql[at - 1]); --at) new_line = new_line || sql[at - 1] == '\n' || sql[at - 1] == '\r';
  // A comment may stand between a function's name and its bracket.
  for (size_t back = at; new_line && back >= 2 && sql[back - 1] != '\n' && sql[back - 1] != '\r'; --back) {
    if (sql[back - 1] == '-' && sql[back - 2] == '-') return true;
  }
  if (at == 0) return false;
  if (sql[at - 1] == '"' || sql.substr(0, at).ends_with("*/")) return true;
  const size_t end = at;
  while (at > 0 && is_word(sql[at - 1])) --at;
  if (at > 0 && static_cast<unsigned char>(sql[at - 1 - (at > 1 ? 1 : 0)]) >= 0x80) return true;  // part of a character
  if (at == end) return false;
  const std::string_view name = sql.substr(at, end - at);
  while (at > 0 && sql[at - 1] == ' ') --at;
  if (at >= 5 && iequals(sql.substr(at - 5, 5), " into")) return false;
  return (at > 0 && sql[at - 1] == '.') || !is_stateless_builtin(name);
}

// `found` has a byte of ones for each place from `at` on that is of interest.
bool any_is_suspect(std::string_view sql, size_t at, const std::array<uint64_t, 2>& found) {
  for (const uint64_t half : found) {
    const uint64_t in_order = std::endian::native == std::endian::little ? half : __builtin_bswap64(half);
    for (uint64_t bits = in_order & 0x0101'0101'0101'0101; bits != 0; bits &= bits - 1) {
      if (is_suspect(sql, at + static_cast<size_t>(std::countr_zero(bits)) / 8)) return true;
    }
    at += sizeof half;
  }
  return false;
}

}  // namespace

void Traces::add(const Traces& more) {
  for (const std::string& name : more.functions) add_function(name);
  kinds |= more.kinds;
  checks |= more.checks;
  if ((more.kinds & (trace::function | trace::settings)) != 0) guess_all(more.guesses);
  for (const Reset& reset : more.resets) {
    if (!reset.local && std::ranges::count(reset_names, reset.name) == 0) reset_names.push_back(reset.name);
  }
  for (const std::string& name : more.reset_names) {
    if (std::find(reset_names.begin(), reset_names.end(), name) == reset_names.end()) reset_names.push_back(name);
  }
  for (const std::string& setting : more.settings) {
    if (std::find(settings.begin(), settings.end(), setting) == settings.end()) settings.push_back(setting);
  }
}

void Traces::call(std::string_view name) {
  kinds |= trace::function;
  add_function(name);
}

void Traces::add_function(std::string_view name) {
  if (functions.size() < kMostFunctions && std::ranges::find(functions, name) == functions.end())
    functions.emplace_back(name);
}

void Traces::guess(std::string_view text) {
  constexpr size_t kMost = 64, kLongest = 127;  // each one makes the question to the server longer
  if (guesses.size() == kMost || text.size() > kLongest || text.find('.') == std::string_view::npos ||
      !is_letter(text[0]))
    return;
  const auto fits = [](char c) { return c == '.' || (is_word(c) && static_cast<unsigned char>(c) < 0x80); };
  if (std::all_of(text.begin(), text.end(), fits)) guesses.push_back(lower(text));
}

void Traces::guess_within(std::string_view value) {
  constexpr size_t kLongest = 4096;
  // In binary format, arrays begin with 0 and jsonb with 1.
  if (value.empty() || std::string_view("{[\0\1", 4).find(value[0]) == std::string_view::npos) return guess(value);
  value = value.substr(0, kLongest);
  for (size_t at = 0, end = 0; at < value.size(); at = end + 1) {
    for (end = at; end < value.size() && (is_word(value[end]) || value[end] == '.');) ++end;
    guess(value.substr(at, end - at));
  }
}

void Traces::guess_all(const std::vector<std::string>& names) {
  for (const std::string& name : names) {
    if (std::ranges::find(guesses, name) == guesses.end()) guess(name);
  }
}

uint32_t draw_key(std::string_view sql) {
  constexpr size_t kLongest = 40;
  uint32_t key = 0;
  for (const char c : sql.substr(0, kLongest)) {
    if (c == '(' || c == '\'') break;
    key = key * 31 + static_cast<unsigned char>(c);
  }
  return key | 1;
}

bool may_draw(std::string_view sql) {
  for (size_t at = 0; at < sql.size(); ++at) {
    if (is_space(sql[at]) || sql[at] == ';') continue;
    // SELECT, SET, SHOW, START, SAVEPOINT; BEGIN; ROLLBACK, RELEASE, RESET.
    const char first = to_lower(sql[at]);
    if (first != 's' && first != 'b' && first != 'r' && (first != 'c' || !iequals(sql.substr(at, 3), "com")))
      return true;
    at = std::min(sql.find(';', at), sql.size());
  }
  return sql.find('(') != std::string_view::npos;
}

bool may_leave_traces(std::string_view sql) {
  return !begins_plainly(sql) || part_may_leave_traces(sql);
}

bool part_may_leave_traces(std::string_view part) {
  using Block = char __attribute__((vector_size(16)));
  const size_t size = part.size();
  if (size <= sizeof(Block)) {
    for (size_t at = 0; at < size; ++at) {
      if (is_of_interest(part[at], 'p') != 0 && is_suspect(part, at)) return true;
    }
    return false;
  }
  const size_t last = size - sizeof(Block) - 1;  // the last block overlaps the one before it
  for (size_t at = 0;; at = std::min(at + sizeof(Block), last)) {
    Block here{}, next{};
    std::memcpy(&here, part.data() + at, sizeof here);
    std::memcpy(&next, part.data() + at + 1, sizeof next);
    const auto found = std::bit_cast<std::array<uint64_t, 2>>(is_of_interest(here, next));
    if ((found[0] | found[1]) != 0 && any_is_suspect(part, at, found)) return true;
    if (at == last) return part.back() == '(' && is_suspect(part, size - 1);
  }
}

}  // namespace pgdba::pool
