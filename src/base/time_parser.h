// The parser of timestamps, and its components for grammars that add words such as "yesterday".
#pragma once

#include "base/time.h"

namespace pgdba {

enum class TimeSyntax {
  rfc3339,    // as described at parse_utc()
  iso8601,    // separators, seconds and zone are optional; the zone can follow spaces and be "UTC" or "GMT"
  free_form,  // also offsets such as "+1"
};

struct Timestamp {
  WallTime time;      // UTC if `zone`, otherwise as written
  bool zone = false;  // the text has a time zone
};
std::optional<Timestamp> parse_timestamp(std::string_view text, TimeSyntax syntax);
std::optional<std::chrono::seconds> parse_utc_offset(std::string_view text, TimeSyntax syntax);  // east is positive

size_t leading_digits(std::string_view text);
// These remove what they match from the front of `text`.
bool take_any(std::string_view& text, std::string_view characters);
std::optional<int> take_number(std::string_view& text, size_t min_digits, size_t max_digits);
bool take_fraction(std::string_view& text, std::chrono::microseconds& out);  // the digits after the decimal point

}  // namespace pgdba
