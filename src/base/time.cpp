#include "base/time.h"

#include <fmt/format.h>

#include "base/time_parser.h"

namespace pgdba {

namespace {

std::string format_with(WallTime time, std::string_view zone) {
  using namespace std::chrono;
  auto day = floor<days>(time);
  year_month_day date{day};
  hh_mm_ss clock{time - day};
  return fmt::format("{:04}-{:02}-{:02}T{:02}:{:02}:{:02}.{:06}{}", static_cast<int>(date.year()),
                     static_cast<unsigned>(date.month()), static_cast<unsigned>(date.day()), clock.hours().count(),
                     clock.minutes().count(), clock.seconds().count(), clock.subseconds().count(), zone);
}

}  // namespace

std::string format_utc(WallTime time) { return format_with(time, "Z"); }
std::string format_utc_offset(WallTime time) { return format_with(time, "+00:00"); }

std::optional<WallTime> parse_utc(std::string_view text) {
  const auto parsed = parse_timestamp(text, TimeSyntax::rfc3339);
  return parsed ? std::optional(parsed->time) : std::nullopt;
}

}  // namespace pgdba
