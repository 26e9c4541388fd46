#include "pool/sql/change_functions.h"

#include <algorithm>
#include <array>
#include <bit>
#include <cstring>

#include "base/sql_lexer.h"

namespace pgdba::pool {

namespace {

// Its first letter does not recur, so a partial match that fails contains no other beginning.
constexpr std::string_view kChangeFunctionPrefix = "pg_logical_slot_";

constexpr size_t kFirstUnderscore = 2, kLastUnderscore = kChangeFunctionPrefix.size() - 1;

// Compares three characters of the name, at sixteen places at a time.
bool may_name_change_function(std::string_view text) {
  using Block = char __attribute__((vector_size(16)));
  if (text.size() < kLastUnderscore + sizeof(Block)) return text.size() >= kChangeFunctionPrefix.size();
  const auto block_at = [&](size_t at) {
    Block block{};
    std::memcpy(&block, text.data() + at, sizeof block);
    return block;
  };
  const size_t last = text.size() - kLastUnderscore - sizeof(Block);  // it overlaps the block before it
  Block found{};
  for (size_t next = 0; next < last + sizeof(Block); next += sizeof(Block)) {
    const size_t at = std::min(next, last);
    found |= (block_at(at + kFirstUnderscore) == '_') & (block_at(at + kLastUnderscore) == '_') &
             ((block_at(at) | 0x20) == 'p');
  }
  return std::bit_cast<std::array<uint64_t, 2>>(found) != std::array<uint64_t, 2>{};
}

}  // namespace

bool names_change_function(std::string_view text) {
  if (!may_name_change_function(text)) return false;
  for (size_t at = text.find('_', kFirstUnderscore); at != std::string_view::npos; at = text.find('_', at + 1)) {
    if (sql::equals_word(text.substr(at - kFirstUnderscore, kChangeFunctionPrefix.size()), kChangeFunctionPrefix))
      return true;
  }
  return false;
}

bool ChangeFunctionScanner::scan(std::string_view piece) {
  const auto advance = [this](char c) {
    const char small = sql::to_lower(c);
    matched_ = static_cast<uint8_t>(small == kChangeFunctionPrefix[matched_] ? matched_ + 1 : small == 'p' ? 1 : 0);
    if (matched_ < kChangeFunctionPrefix.size()) return false;
    matched_ = 0;
    return true;
  };
  const size_t edge = std::min(piece.size(), kChangeFunctionPrefix.size());
  if (std::ranges::any_of(piece.substr(0, edge), advance)) return true;
  if (edge == piece.size()) return false;
  matched_ = 0;
  return std::ranges::any_of(piece.substr(piece.size() - edge), advance) || names_change_function(piece);
}

}  // namespace pgdba::pool
