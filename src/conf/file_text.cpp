#include "conf/file_text.h"

#include <algorithm>
#include <cstdint>

namespace pgdba::conf {

namespace {

constexpr uint32_t kByteOrderMark = 0xFEFF;

uint8_t byte(std::string_view text, size_t at) {
  return static_cast<uint8_t>(text[at]);
}

void append(std::string& out, uint32_t code) {
  const auto tail = [&](int shift) { out += static_cast<char>(0x80 | ((code >> shift) & 0x3F)); };
  if (code < 0x80) {
    out += static_cast<char>(code);
  } else if (code < 0x800) {
    out += static_cast<char>(0xC0 | (code >> 6));
    tail(0);
  } else if (code < 0x10000) {
    out += static_cast<char>(0xE0 | (code >> 12));
    tail(6);
    tail(0);
  } else {
    out += static_cast<char>(0xF0 | (code >> 18));
    tail(12);
    tail(6);
    tail(0);
  }
}

std::string from_utf16(std::string_view bytes, bool big) {
  std::string out;
  const auto unit = [&](size_t at) {
    return uint32_t{byte(bytes, big ? at : at + 1)} << 8 | byte(bytes, big ? at + 1 : at);
  };
  for (size_t at = 0; at + 1 < bytes.size(); at += 2) {
    uint32_t code = unit(at);
    const bool first_half = code >= 0xD800 && code < 0xDC00 && at + 3 < bytes.size();
    if (first_half && unit(at + 2) >= 0xDC00 && unit(at + 2) < 0xE000) {
      code = 0x10000 + ((code - 0xD800) << 10) + (unit(at + 2) - 0xDC00);
      at += 2;
    }
    append(out, code);
  }
  return out;
}

struct Character {
  uint32_t code = 0;  // for invalid UTF-8: the byte, interpreted as Latin-1
  size_t size = 1;
};

Character read_character(std::string_view text) {
  const uint8_t first = byte(text, 0);
  const size_t size = first < 0x80 ? 1 : first >= 0xF0 ? 4 : first >= 0xE0 ? 3 : first >= 0xC0 ? 2 : 1;
  if (size == 1 || size > text.size()) return {first, 1};
  uint32_t code = first & (0x7F >> size);
  for (size_t at = 1; at < size; ++at) {
    if ((byte(text, at) & 0xC0) != 0x80) return {first, 1};
    code = code << 6 | (byte(text, at) & 0x3F);
  }
  return {code, size};
}

// Spaces of any width, and invisible characters.
bool looks_blank(uint32_t code) {
  return code == 0xA0 || (code >= 0x2000 && code <= 0x200B) || code == 0x202F || code == 0x205F || code == 0x3000 ||
         code == kByteOrderMark;
}

std::string to_utf8(std::string_view bytes) {
  if (bytes.starts_with("\xEF\xBB\xBF")) return std::string(bytes.substr(3));
  if (bytes.starts_with("\xFF\xFE")) return from_utf16(bytes.substr(2), false);
  if (bytes.starts_with("\xFE\xFF")) return from_utf16(bytes.substr(2), true);
  // Without a mark the zeros beside the first letters tell.
  const auto zeros_at = [&](size_t first) {
    return bytes.size() >= 4 && bytes[first] == '\0' && bytes[first + 2] == '\0';
  };
  if (zeros_at(0) != zeros_at(1)) return from_utf16(bytes, zeros_at(0));
  return std::string(bytes);
}

}  // namespace

std::string decode_text(std::string_view bytes) {
  std::string text = to_utf8(bytes);
  // Old editors for the Mac end a line so; a list of users would be its first line.
  if (text.find('\n') == std::string::npos) std::ranges::replace(text, '\r', '\n');
  return text;
}

std::string decode_lines(std::string_view bytes, char quote) {
  const std::string text = decode_text(bytes);
  std::string out;
  out.reserve(text.size());
  bool quoted = false;
  for (size_t at = 0; at < text.size();) {
    const Character next = read_character(std::string_view(text).substr(at));
    if (next.code == static_cast<uint8_t>(quote)) quoted = !quoted;
    if (next.code == '\n') quoted = false;
    if (!quoted && looks_blank(next.code)) {
      out += ' ';
    } else {
      out.append(text, at, next.size);
    }
    at += next.size;
  }
  return out;
}

}  // namespace pgdba::conf
