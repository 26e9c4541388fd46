#include "base/time_parser.h"

#include <algorithm>

#include "base/text.h"

namespace pgdba {

namespace {

std::optional<std::chrono::sys_days> take_iso_date(std::string_view& text, bool strict) {
  const auto year = take_number(text, 4, 4);
  const bool dashes = take_any(text, "-");
  const auto month = take_number(text, 2, 2);
  if (take_any(text, "-") != dashes) return std::nullopt;
  const auto day = take_number(text, 2, 2);
  if (!year || !month || !day || (strict ? !dashes : *year < 1970)) return std::nullopt;
  const auto date = std::chrono::year(*year) / *month / *day;
  if (!date.ok()) return std::nullopt;
  return std::chrono::sys_days(date);
}

std::optional<std::chrono::microseconds> take_iso_time(std::string_view& text, bool strict) {
  const auto hour = take_number(text, 2, 2);
  const bool colons = take_any(text, ":");
  const auto minute = take_number(text, 2, 2);
  const bool has_seconds = colons ? take_any(text, ":") : leading_digits(text) > 0;
  if (strict && !(colons && has_seconds)) return std::nullopt;
  const auto second = has_seconds ? take_number(text, 2, 2) : std::optional(0);
  if (!hour || !minute || !second || *hour > 23 || *minute > 59 || *second > (strict ? 60 : 59)) return std::nullopt;
  std::chrono::microseconds fraction{0};
  if (has_seconds && take_any(text, strict ? "." : ".,") && !take_fraction(text, fraction)) return std::nullopt;
  return *hour * 1h + *minute * 1min + *second * 1s + fraction;
}

}  // namespace

size_t leading_digits(std::string_view text) {
  return std::min(text.find_first_not_of("0123456789"), text.size());
}

bool take_any(std::string_view& text, std::string_view characters) {
  if (text.empty() || characters.find(text.front()) == std::string_view::npos) return false;
  text.remove_prefix(1);
  return true;
}

std::optional<int> take_number(std::string_view& text, size_t min_digits, size_t max_digits) {
  const size_t digits = std::min(leading_digits(text), max_digits);
  if (digits < min_digits) return std::nullopt;
  const auto value = parse_int(text.substr(0, digits));
  text.remove_prefix(digits);
  return static_cast<int>(value.value_or(0));
}

bool take_fraction(std::string_view& text, std::chrono::microseconds& out) {
  const size_t digits = leading_digits(text);
  const std::string padded = std::string(text.substr(0, digits)) + "000000";
  out = std::chrono::microseconds(parse_int(padded.substr(0, 6)).value_or(0));
  text.remove_prefix(digits);
  return digits > 0;
}

std::optional<std::chrono::seconds> parse_utc_offset(std::string_view text, TimeSyntax syntax) {
  const bool strict = syntax == TimeSyntax::rfc3339;
  if (iequals(text, "z") || (!strict && (iequals(text, "utc") || iequals(text, "gmt")))) return 0s;
  const int sign = text.starts_with('-') ? -1 : 1;
  if (!take_any(text, "+-")) return std::nullopt;
  const auto hours = take_number(text, syntax == TimeSyntax::free_form ? 1 : 2, 2);
  if (take_any(text, ":") && text.empty() && syntax == TimeSyntax::iso8601) return std::nullopt;
  const auto minutes = text.empty() ? std::optional(0) : take_number(text, 2, 2);
  if (!hours || !minutes || !text.empty() || (!strict && (*hours > 15 || *minutes > 59))) return std::nullopt;
  return sign * (*hours * 1h + *minutes * 1min);
}

std::optional<Timestamp> parse_timestamp(std::string_view text, TimeSyntax syntax) {
  const bool strict = syntax == TimeSyntax::rfc3339;
  const auto date = take_iso_date(text, strict);
  const bool space = text.starts_with(' ');
  if (!date || !take_any(text, strict ? "T " : "Tt ")) return std::nullopt;
  if (space && !strict) text = trim(text);
  const auto time = take_iso_time(text, strict);
  if (!time) return std::nullopt;
  if (!strict && text.empty()) return Timestamp{*date + *time, false};
  const auto offset = parse_utc_offset(strict ? text : trim(text), syntax);
  if (!offset) return std::nullopt;
  return Timestamp{*date + *time - *offset, true};
}

}  // namespace pgdba
