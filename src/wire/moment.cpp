#include "wire/moment.h"

#include "base/text.h"

namespace pgdba::wire {

std::optional<Timestamp> parse_moment(std::string_view text) {
  text = trim(text);
  return text.size() > 64 ? std::nullopt : parse_timestamp(text, TimeSyntax::iso8601);
}

std::string format_moment(WallTime time, char separator) {
  std::string text = format_utc_offset(time);
  if (auto at = text.find('T'); at != std::string::npos) text[at] = separator;
  if (auto zero = text.find(".000000"); zero != std::string::npos) text.erase(zero, 7);
  return text;
}

}  // namespace pgdba::wire
