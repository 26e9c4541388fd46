#include "pool/sql/traces.h"

#include <algorithm>
#include <array>
#include <bit>
#include <cstring>
#include <optional>

#include "base/sql_lexer.h"
#include "pool/sql/builtin_functions.h"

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

// Decides about the places of interest of one text, from left to right. It reads backward from each, and does not know
// whether the place is quoted: in a literal or a comment either answer is correct.
class TextFilter {
 public:
  explicit TextFilter(std::string_view sql) : sql_(sql) {}

  bool is_suspect(size_t at) {
    if (sql_[at] == '(') return may_be_call(at);
    if (sql_[at] == ';')
      return std::ranges::any_of(sql_.substr(at + 1), [](char c) { return !is_space(c) && c != '\0'; });
    return at >= 2 && sql::equals_word(sql_.substr(at - 2, 4), "temp");
  }

  // `found` has a byte of ones for each place from `at` on that is of interest.
  bool any_is_suspect(size_t at, const std::array<uint64_t, 2>& found) {
    for (const uint64_t half : found) {
      const uint64_t in_order = std::endian::native == std::endian::little ? half : __builtin_bswap64(half);
      for (uint64_t bits = in_order & 0x0101'0101'0101'0101; bits != 0; bits &= bits - 1) {
        if (is_suspect(at + static_cast<size_t>(std::countr_zero(bits)) / 8)) return true;
      }
      at += sizeof half;
    }
    return false;
  }

 private:
  static constexpr size_t kUnknown = std::string_view::npos;

  // The end of the token before `at`; kUnknown if a comment may be in between.
  [[nodiscard]] size_t previous_end(size_t at) const {
    bool new_line = false;
    for (; at > 0 && is_space(sql_[at - 1]); --at) new_line = new_line || sql_[at - 1] == '\n' || sql_[at - 1] == '\r';
    for (size_t back = at; new_line && back >= 2 && sql_[back - 1] != '\n' && sql_[back - 1] != '\r'; --back) {
      if (sql_[back - 1] == '-' && sql_[back - 2] == '-') return kUnknown;
    }
    return at >= 2 && sql_[at - 1] == '/' && sql_[at - 2] == '*' ? kUnknown : at;
  }

  [[nodiscard]] std::string_view word_before(size_t end) const {
    size_t at = end;
    while (at > 0 && is_word(sql_[at - 1])) --at;
    return {sql_.data() + at, end - at};
  }

  // The beginning of the name that ends at `end`, with its qualifiers.
  [[nodiscard]] size_t name_begin(size_t end) const {
    for (;; --end) {
      const size_t at = end >= 2 && sql_[end - 1] == '"' ? sql_.rfind('"', end - 2) : end - word_before(end).size();
      if (at == end || at == kUnknown || (at > 0 && sql_[at - 1] == '"')) return kUnknown;
      if (at == 0 || sql_[at - 1] != '.') return at;
      end = at;
    }
  }

  bool may_be_call(size_t parenthesis) {
    const size_t end = previous_end(parenthesis);
    if (end == kUnknown) return true;
    if (end == 0) return false;
    if (sql_[end - 1] == '"') return may_begin_expression(name_begin(end), false);
    const std::string_view name = word_before(end);
    const size_t at = end - name.size();
    if (at > 0 && static_cast<unsigned char>(sql_[at - (at > 1 ? 2 : 1)]) >= 0x80) return true;  // part of a character
    if (name.empty()) return sql_[end - 1] == '\'' && has_unicode_name();  // U&"f" UESCAPE '!' (1)
    const size_t before = previous_end(at);
    if (before == kUnknown) return true;
    if (before > 0 && sql_[before - 1] == '.') return may_begin_expression(name_begin(end), false);
    const uint16_t classes = classify_word(name);
    if ((classes & (word_class::syntax | word_class::stateless)) == 0)
      return sql::equals_word(name, "operator") || may_begin_expression(at, (classes & word_class::infix) != 0);
    if (sql::equals_word(name, "with") ||
        (sql::equals_word(name, "on") && sql::equals_word(word_before(before), "distinct")))
      call_may_follow_parenthesis_ = true;
    return false;
  }

  // False if the name at `at` can only be a table, an alias, a type or a keyword.
  [[nodiscard]] bool may_begin_expression(size_t at, bool infix) const {
    const size_t end = at == kUnknown ? at : previous_end(at);
    if (end == kUnknown || end == 0) return true;
    const char last = sql_[end - 1];
    if (last == ')') return call_may_follow_parenthesis_;
    if (last == ':') return end < 2 || sql_[end - 2] != ':';
    if (!is_word(last)) return last != '\'' && last != '"';
    const std::string_view word = word_before(end);
    if (!infix) return !sql::equals_any_word(word, {"into", "as", "with", "recursive", "ordinality"});
    // A keyword can follow a number or a dollar-quoted string without a space.
    if (!is_letter(word[0]) || word.find('$') != std::string_view::npos) return is_letter(last);
    return (classify_word(word) & word_class::any_prefix) != 0;
  }

  bool has_unicode_name() {
    if (!unicode_name_) unicode_name_ = sql_.find("&\"") != std::string_view::npos;
    return *unicode_name_;
  }

  std::string_view sql_;
  bool call_may_follow_parenthesis_ = false;  // after DISTINCT ON (...) or RETURNING WITH (...)
  std::optional<bool> unicode_name_;
};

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
    if (settings.size() > kMostSettings) {
      kinds |= trace::settings;
      break;
    }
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
  constexpr size_t kMost = 64, kLongest = 127;  // each one makes the session query longer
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
  TextFilter filter(part);
  if (size <= sizeof(Block)) {
    for (size_t at = 0; at < size; ++at) {
      if (is_of_interest(part[at], 'p') != 0 && filter.is_suspect(at)) return true;
    }
    return false;
  }
  const size_t last = size - sizeof(Block) - 1;  // the last block overlaps the one before it
  for (size_t at = 0;; at = std::min(at + sizeof(Block), last)) {
    Block here{}, next{};
    std::memcpy(&here, part.data() + at, sizeof here);
    std::memcpy(&next, part.data() + at + 1, sizeof next);
    const auto found = std::bit_cast<std::array<uint64_t, 2>>(is_of_interest(here, next));
    if ((found[0] | found[1]) != 0 && filter.any_is_suspect(at, found)) return true;
    if (at == last) return part.back() == '(' && filter.is_suspect(size - 1);
  }
}

}  // namespace pgdba::pool
