#include "backup/time_text.h"

#include <absl/time/time.h>
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <ctime>
#include <functional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/text.h"
#include "base/time_parser.h"

namespace pgdba::backup {

namespace {

namespace chrono = std::chrono;

constexpr std::string_view kDigits = "0123456789";
constexpr std::array<std::string_view, 12> kMonths = {"january",   "february", "march",    "april",
                                                      "may",       "june",     "july",     "august",
                                                      "september", "october",  "november", "december"};
constexpr std::array<std::string_view, 7> kWeekdays = {"sunday",   "monday", "tuesday", "wednesday",
                                                       "thursday", "friday", "saturday"};
constexpr std::array<std::string_view, 18> kTimeWords = {
    "now",     "today", "yesterday", "tomorrow", "noon", "midnight", "morning", "afternoon", "evening",
    "tonight", "night", "last",      "this",     "at",   "am",       "pm",      "ago",       "utc"};

// Each field can be given once.
struct TimeFields {
  std::optional<int> year, month, day, weekday, days_back, hour;
  int minute = 0, second = 0;
  chrono::microseconds fraction{0};
  std::optional<int> meridiem;  // 0: AM, 12: PM
  std::string zone;
  bool day_or_month_first = false;  // "03/04/2026"
};

bool set_once(std::optional<int>& field, int value) {
  return !std::exchange(field, value).has_value();
}

template <size_t N>
std::optional<int> index_of_name(const std::array<std::string_view, N>& names, const std::string& word) {
  for (size_t i = 0; i < N && word.size() >= 3; ++i) {
    if (names[i].starts_with(word)) return static_cast<int>(i);
  }
  return std::nullopt;
}

std::optional<chrono::seconds> duration_unit(std::string word) {
  if (word.size() > 2 && word.ends_with('s')) word.pop_back();
  if (word == "s" || word == "sec" || word == "second") return 1s;
  if (word == "m" || word == "min" || word == "minute") return 1min;
  if (word == "h" || word == "hr" || word == "hour") return 1h;
  if (word == "d" || word == "day") return 24h;
  if (word == "w" || word == "week") return 7 * 24h;
  return std::nullopt;
}

// Splits at spaces. A Chinese date ("2026年 12月 18日 星期五") becomes the word "2026-12-18".
std::vector<std::string> time_words(std::string_view typed) {
  std::string text(typed);
  for (const auto& [from, to] : {std::pair{"年 ", "-"},
                                 {"年", "-"},
                                 {"月 ", "-"},
                                 {"月", "-"},
                                 {"星期日", " "},
                                 {"日", " "},
                                 {", ", " "},
                                 {"\t", " "}}) {
    for (size_t at = text.find(from); at != std::string::npos; at = text.find(from, at))
      text.replace(at, std::string_view(from).size(), to);
  }
  std::vector<std::string> out = split(text, ' ');
  std::erase_if(out, [](const std::string& word) { return word.empty() || word.starts_with("星期"); });
  return out;
}

bool starts_with_clock(std::string_view word) {
  return take_number(word, 1, 2) && take_any(word, ":") && take_number(word, 2, 2);
}

// Three numbers with "-", "/" or "." between them, of which the first or the last has four digits.
bool take_date(std::string_view& text, TimeFields& out) {
  std::string_view rest = text;
  const bool year_first = leading_digits(rest) == 4;
  const auto first = take_number(rest, 1, 4);
  const auto second = first && take_any(rest, "-/.") ? take_number(rest, 1, 2) : std::nullopt;
  const auto third =
      second && take_any(rest, "-/.") ? take_number(rest, year_first ? 1 : 4, year_first ? 2 : 4) : std::nullopt;
  if (!third || out.year || out.month || out.day) return false;
  text = rest;
  out.year = year_first ? first : third;
  const bool month_first = !year_first && *second > 12;
  out.month = month_first ? first : second;
  out.day = year_first ? third : month_first ? second : first;
  out.day_or_month_first = !year_first && *first <= 12 && *second <= 12 && *first != *second;
  return true;
}

bool take_clock(std::string_view& text, TimeFields& out) {
  if (!starts_with_clock(text) || !set_once(out.hour, take_number(text, 1, 2).value_or(0))) return false;
  take_any(text, ":");
  out.minute = take_number(text, 2, 2).value_or(0);
  if (!take_any(text, ":")) return true;
  const auto second = take_number(text, 2, 2);
  out.second = second.value_or(0);
  if (!second || !take_any(text, ".,")) return second.has_value();
  return take_fraction(text, out.fraction);
}

bool read_time_word(std::string_view text, TimeFields& out) {
  if (take_date(text, out) && !text.empty() && !(take_any(text, "Tt_") && starts_with_clock(text))) return false;
  if (starts_with_clock(text) && !take_clock(text, out)) return false;
  const std::string word = lower(text);
  if (word.empty() || word == "at") return true;
  if (word == "today" || word == "yesterday") return set_once(out.days_back, word == "today" ? 0 : 1);
  if (word == "am" || word == "pm") return set_once(out.meridiem, word == "am" ? 0 : 12);
  if (const auto month = index_of_name(kMonths, word)) return set_once(out.month, *month + 1);
  if (const auto weekday = index_of_name(kWeekdays, word)) return set_once(out.weekday, *weekday);
  if (const size_t digits = leading_digits(text); digits > 0) {
    const int number = take_number(text, 1, 4).value_or(0);
    if (digits <= 2 && (iequals(text, "am") || iequals(text, "pm")))
      return set_once(out.hour, number) && read_time_word(text, out);
    return text.empty() && digits != 3 && set_once(digits == 4 ? out.year : out.day, number);
  }
  return out.hour && std::exchange(out.zone, std::string(text)).empty();
}

// Debian 13 installs these names only with tzdata-legacy.
std::string canonical_zone(const std::string& name) {
  if (name == "WET") return "Europe/Lisbon";
  if (name == "CET") return "Europe/Brussels";
  return name == "EET" ? "Europe/Athens" : name;
}

struct ZoneState {
  chrono::seconds offset;
  std::string abbreviation;
};
using Zone = std::function<ZoneState(chrono::sys_seconds)>;

// TZ can hold a rule, such as "CST-8", which the C library reads and Abseil does not.
ZoneState local_zone(chrono::sys_seconds time) {
  const time_t at = time.time_since_epoch().count();
  tm fields{};
  ::localtime_r(&at, &fields);
  return {.offset = chrono::seconds(fields.tm_gmtoff), .abbreviation = fields.tm_zone};
}

std::optional<Zone> named_zone(const std::string& name) {
  const bool plain = std::ranges::all_of(
      name, [](unsigned char c) { return std::isalnum(c) != 0 || c == '/' || c == '_' || c == '-' || c == '+'; });
  absl::TimeZone zone;
  if (!plain || name.starts_with('/') || !absl::LoadTimeZone("/usr/share/zoneinfo/" + name, &zone)) return std::nullopt;
  return [zone](chrono::sys_seconds time) {
    const auto info = zone.At(absl::FromUnixSeconds(time.time_since_epoch().count()));
    return ZoneState{.offset = chrono::seconds(info.offset), .abbreviation = info.zone_abbr};
  };
}

// `today`: in the zone of the fields. The errors of the following functions are only the reason.
Result<chrono::sys_days> resolve_date(const TimeFields& fields, chrono::sys_days today) {
  if (!fields.year && !fields.month && !fields.day) {
    if (fields.weekday) return fail(Errc::invalid, "a day of the week is ambiguous without a date");
    return today - chrono::days(fields.days_back.value_or(0));
  }
  if (!fields.month || !fields.day || fields.days_back) return fail(Errc::invalid, "the date is ambiguous");
  const chrono::year_month_day date(fields.year ? chrono::year(*fields.year) : chrono::year_month_day(today).year(),
                                    chrono::month(static_cast<unsigned>(*fields.month)),
                                    chrono::day(static_cast<unsigned>(*fields.day)));
  if (!date.ok()) return fail(Errc::invalid, "there is no such date");
  if (fields.weekday && static_cast<int>(chrono::weekday(date).c_encoding()) != *fields.weekday)
    return fail(Errc::invalid, "the day of the week does not match the date");
  return chrono::sys_days(date);
}

// The time as if the zone were UTC. `offset`: of the zone at `now`.
Result<WallTime> wall_clock_time(const TimeFields& fields, WallTime now, chrono::seconds offset) {
  const int hour = fields.meridiem ? *fields.hour % 12 + *fields.meridiem : *fields.hour;
  if (hour > 23 || fields.minute > 59 || fields.second > 59 || (fields.meridiem && *fields.hour > 12))
    return fail(Errc::invalid, "there is no such time of day");
  return resolve_date(fields, chrono::floor<chrono::days>(now + offset)).transform([&](chrono::sys_days day) {
    return WallTime(day) + chrono::hours(hour) + chrono::minutes(fields.minute) + chrono::seconds(fields.second) +
           fields.fraction;
  });
}

// A non-empty `abbreviation` must be in effect at that time; not_found: it is not.
Result<WallTime> time_in_zone(const Zone& zone, const TimeFields& fields, WallTime now, std::string_view abbreviation) {
  const auto state_at = [&](WallTime time) { return zone(chrono::floor<chrono::seconds>(time)); };
  const auto offset_at = [&](WallTime time) { return state_at(time).offset; };
  auto clock = wall_clock_time(fields, now, offset_at(now));
  if (!clock) return clock;
  std::set<WallTime> found;
  for (const WallTime near : {*clock - 24h, *clock + 24h}) {  // the offsets before and after a clock change
    const WallTime time = *clock - offset_at(near);
    if (offset_at(time) == offset_at(near) &&
        (abbreviation.empty() || iequals(abbreviation, state_at(time).abbreviation)))
      found.insert(time);
  }
  if (found.size() == 1) return *found.begin();
  if (found.empty() && !abbreviation.empty())
    return fail(
        Errc::not_found,
        fmt::format("the time zone {} is unknown or ambiguous (use UTC, +01:00 or Europe/Berlin)", abbreviation));
  return fail(Errc::invalid,
              found.empty() ? "a clock change skipped it" : "it is ambiguous: a clock change repeated it");
}

Result<WallTime> resolve_time(const TimeFields& fields, WallTime now) {
  if (fields.day_or_month_first) return fail(Errc::invalid, "the order of day and month is ambiguous");
  if (!fields.hour) return fail(Errc::invalid, "it has no time of day");
  if (const auto offset = parse_utc_offset(fields.zone, TimeSyntax::free_form))
    return wall_clock_time(fields, now, *offset).transform([&](WallTime time) { return time - *offset; });
  // An abbreviation such as CST has several meanings. It is accepted if it is the local zone's.
  auto local = time_in_zone(local_zone, fields, now, fields.zone);
  if (local || local.error().code != Errc::not_found) return local;
  const auto zone = named_zone(canonical_zone(fields.zone));
  if (!zone) return local;
  const bool abbreviation = fields.zone.size() == 3 && fields.zone.ends_with('T');  // CET in July is ambiguous
  return time_in_zone(*zone, fields, now, abbreviation ? fields.zone : "");
}

// "10 min", "1h30m", "an hour"
std::optional<chrono::seconds> parse_interval(std::string_view text) {
  std::optional<chrono::seconds> out;
  for (text = trim(text); !text.empty(); text = trim(text)) {
    auto count = take_number(text, 1, 6);
    if (!count && (text.starts_with("a ") || text.starts_with("an "))) {
      count = 1;
      text.remove_prefix(2);
    }
    text = trim(text);
    const std::string_view name = text.substr(0, text.find_first_not_of("abcdefghijklmnopqrstuvwxyz"));
    const auto unit = duration_unit(std::string(name));
    if (!count || !unit) return std::nullopt;
    text.remove_prefix(name.size());
    out = out.value_or(0s) + *count * *unit;
  }
  return out;
}

// Separates a mistyped or unsupported time from the name of a restore point.
bool looks_like_time(const std::vector<std::string>& words) {
  const std::string text = lower(join(words, " "));
  if (text.ends_with(" ago") || (leading_digits(text) == 4 && text.size() > 4 && text[4] == '-')) return true;
  if (std::ranges::any_of(words, starts_with_clock)) return true;
  bool has_time_word = false;
  constexpr std::string_view kNotLetters = "0123456789 :-/.,+@_";
  for (size_t at = text.find_first_not_of(kNotLetters); at != std::string::npos;) {
    const size_t end = std::min(text.find_first_of(kNotLetters, at), text.size());
    const std::string word = text.substr(at, end - at);
    const bool after_number = text.find_first_of(kDigits) < at;
    const bool known = std::ranges::count(kTimeWords, word) > 0 || index_of_name(kMonths, word) ||
                       index_of_name(kWeekdays, word) || (duration_unit(word) && (after_number || has_time_word));
    if (!known && !(after_number && (word == "t" || word == "z"))) return false;
    has_time_word = has_time_word || known;
    at = text.find_first_not_of(kNotLetters, end);
  }
  // "42" and "1.2.3" are names; "20261218" and "12/18/26" are not.
  const auto digits = std::ranges::count_if(text, [](char c) { return c >= '0' && c <= '9'; });
  return has_time_word || digits >= 6 || text.find_first_of(":/") != std::string::npos;
}

}  // namespace

std::optional<Result<WallTime>> parse_time_text(std::string_view text, WallTime now) {
  const std::vector<std::string> words = time_words(text);
  const std::string plain = lower(join(words, " "));
  if (plain == "now") return now;
  if (const auto ago = plain.ends_with(" ago") ? parse_interval(plain.substr(0, plain.size() - 4)) : std::nullopt)
    return now - *ago;
  if (const auto epoch = plain.starts_with('@') && plain.size() <= 11 ? parse_int(plain.substr(1)) : std::nullopt)
    return WallTime(chrono::seconds(*epoch));
  TimeFields fields;
  const bool readable =
      std::ranges::all_of(words, [&](const std::string& word) { return read_time_word(word, fields); });
  if (!(readable && fields.hour) && !looks_like_time(words)) return std::nullopt;
  const Result<WallTime> time =
      readable ? resolve_time(fields, now) : fail(Errc::invalid, "the format is not recognized");
  if (time) return time;
  return Result<WallTime>(fail(
      Errc::invalid, fmt::format("could not read '{0}' as a time: {1}. Write it like '2026-12-18 15:04:05 +01:00', or "
                                 "'name:{0}' for a restore point",
                                 text, time.error().text)));
}

}  // namespace pgdba::backup
