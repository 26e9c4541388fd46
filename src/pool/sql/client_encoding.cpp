#include "pool/sql/client_encoding.h"

#include <bit>

#include "base/sql_lexer.h"

namespace pgdba::pool {

namespace {

// Of the first character of `text`, which is not empty.
size_t character_size(std::string_view text, std::string_view encoding) {
  const auto first = static_cast<unsigned char>(text[0]);
  if (first < 0x80) return 1;
  if (encoding == "UTF8" || encoding == "UNICODE") return static_cast<size_t>(std::countl_one(first));
  if (encoding == "SJIS" || encoding == "SHIFT_JIS_2004") return first >= 0xa1 && first <= 0xdf ? 1 : 2;
  if (encoding == "GB18030") return text.size() > 1 && sql::is_digit(text[1]) ? 4 : 2;
  if (encoding == "EUC_TW" && first == 0x8e) return 4;
  if (encoding.starts_with("EUC_") || encoding == "JOHAB") return first == 0x8f ? 3 : 2;
  return encoding == "BIG5" || encoding == "GBK" || encoding == "UHC" ? 2 : 1;
}

}  // namespace

size_t character_count(std::string_view text, std::string_view encoding) {
  size_t count = 0;
  for (size_t at = 0; at < text.size(); at += character_size(text.substr(at), encoding)) ++count;
  return count;
}

}  // namespace pgdba::pool
