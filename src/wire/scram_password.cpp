// SASLprep as PostgreSQL applies it: unlike the standard, it checks the characters before it normalizes them.
#include <openssl/crypto.h>
#include <utf8proc.h>

#include <algorithm>
#include <cstdlib>
#include <optional>
#include <span>

#include "wire/scram.h"
#include "wire/scram_password_tables.h"

namespace pgdba::wire {

namespace {

bool in_ranges(std::span<const scram::CodeRange> ranges, int32_t code) {
  const auto found = std::ranges::lower_bound(ranges, code, {}, &scram::CodeRange::last);
  return found != ranges.end() && found->first <= code;
}

const utf8proc_uint8_t* utf8_bytes(std::string_view text) {
  return reinterpret_cast<const utf8proc_uint8_t*>(text.data());
}

// Appends the mapped characters to `out`. Returns false if SASLprep rejects the password.
bool map_and_check(std::string_view password, std::string& out) {
  bool any_left_to_right = false, any_right_to_left = false, first_right_to_left = false, last_right_to_left = false;
  while (!password.empty()) {
    int32_t code = 0;
    const auto size = utf8proc_iterate(utf8_bytes(password), std::ssize(password), &code);
    if (size <= 0) return false;
    std::string_view character = password.substr(0, static_cast<size_t>(size));
    password.remove_prefix(character.size());
    if (in_ranges(scram::kMappedToSpace, code)) {
      code = ' ';
      character = " ";
    } else if (in_ranges(scram::kMappedToNothing, code)) {
      continue;
    }
    if (in_ranges(scram::kProhibited, code)) return false;
    last_right_to_left = in_ranges(scram::kRightToLeft, code);
    if (out.empty()) first_right_to_left = last_right_to_left;
    any_right_to_left = any_right_to_left || last_right_to_left;
    any_left_to_right = any_left_to_right || in_ranges(scram::kLeftToRight, code);
    out += character;
  }
  return !out.empty() && (!any_right_to_left || (!any_left_to_right && first_right_to_left && last_right_to_left));
}

std::optional<std::string> to_nfkc(std::string_view text) {
  utf8proc_uint8_t* normal = nullptr;
  const auto size = utf8proc_map(utf8_bytes(text), std::ssize(text), &normal,
                                 static_cast<utf8proc_option_t>(UTF8PROC_STABLE | UTF8PROC_COMPOSE | UTF8PROC_COMPAT));
  if (size < 0) return std::nullopt;
  std::string out(reinterpret_cast<const char*>(normal), static_cast<size_t>(size));
  OPENSSL_cleanse(normal, out.size());
  std::free(normal);
  return out;
}

}  // namespace

std::string normalize_password(std::string_view password) {
  const bool ascii = std::ranges::all_of(password, [](char c) { return static_cast<unsigned char>(c) < 0x80; });
  if (ascii || password.size() > kMaxPreparedPassword) return std::string(password);
  std::string mapped;
  mapped.reserve(password.size());
  std::optional<std::string> normal = map_and_check(password, mapped) ? to_nfkc(mapped) : std::nullopt;
  OPENSSL_cleanse(mapped.data(), mapped.size());
  return normal ? std::move(*normal) : std::string(password);
}

}  // namespace pgdba::wire
