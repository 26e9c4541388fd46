#include "backup/moment.h"

#include <fmt/format.h>

#include <ctime>

#include "backup/time_text.h"
#include "base/text.h"

namespace pgdba::backup {

Result<Moment> parse_moment(std::string_view text, WallTime now) {
  text = trim(text);
  if (text.empty()) return fail(Errc::invalid, "no time was given");
  Moment out;
  if (iequals(text, "latest")) return out;
  if (constexpr std::string_view kPrefix = "name:"; text.starts_with(kPrefix) && text.size() > kPrefix.size())
    return Moment{Moment::Kind::name, {}, {}, std::string(text.substr(kPrefix.size()))};
  // "20261224-155903F", optionally followed by "_20261225-020004I"
  if (text.size() >= 16 && text[8] == '-' && text[15] == 'F' &&
      text.find_first_not_of("0123456789-_FDI") == std::string_view::npos)
    return Moment{Moment::Kind::backup, {}, {}, std::string(text)};
  if (text.find('/') != std::string_view::npos && text.find(' ') == std::string_view::npos) {
    if (auto lsn = parse_lsn(text)) {
      if (text.size() - text.find('/') <= 3 && text.find_first_not_of("0123456789/") == std::string_view::npos)
        return fail(Errc::invalid, fmt::format("{} could be a date or an LSN: write '2026-12-18 15:04' or {:X}/{:08X}",
                                               text, lsn->bytes >> 32, lsn->bytes & 0xFFFFFFFFU));
      out.kind = Moment::Kind::lsn;
      out.lsn = *lsn;
      return out;
    }
  }
  if (auto time = parse_time_text(text, now)) {
    if (!*time) return tl::unexpected(time->error());
    out.kind = Moment::Kind::time;
    out.time = **time;
    return out;
  }
  out.kind = Moment::Kind::name;
  out.name = std::string(text);
  return out;
}

std::string format_here(WallTime time) {
  const auto whole = std::chrono::floor<std::chrono::seconds>(time);
  const time_t at = whole.time_since_epoch().count();
  tm here{};
  ::localtime_r(&at, &here);
  char clock[64], zone[16];
  std::strftime(clock, sizeof clock, "%Y-%m-%d %H:%M:%S", &here);
  std::strftime(zone, sizeof zone, "%z", &here);
  const auto fraction = std::chrono::duration_cast<std::chrono::microseconds>(time - whole).count();
  return fraction == 0 ? fmt::format("{} {}", clock, zone) : fmt::format("{}.{:06} {}", clock, fraction, zone);
}

std::string describe(const Moment& moment) {
  switch (moment.kind) {
    case Moment::Kind::latest: return "the end of the archived WAL";
    case Moment::Kind::backup: return "the end of backup " + moment.name;
    case Moment::Kind::lsn: return "LSN " + format_lsn(moment.lsn);
    case Moment::Kind::name: return fmt::format("the restore point '{}'", moment.name);
    case Moment::Kind::time: break;
  }
  const std::string here = format_here(moment.time);
  return here.ends_with("+0000") ? here : fmt::format("{} ({})", here, format_utc(moment.time));
}

wire::JsonValue json_of(const Moment& moment) {
  return wire::JsonValue()
      .set("kind", static_cast<int>(moment.kind))
      .set("time", format_utc(moment.time))
      .set("lsn", format_lsn(moment.lsn))
      .set("name", moment.name);
}

Moment moment_of(const wire::JsonValue& json) {
  return {static_cast<Moment::Kind>(json.integer("kind")), parse_utc(json.text("time")).value_or(WallTime{}),
          parse_lsn(json.text("lsn")).value_or(Lsn{}), json.text("name")};
}

}  // namespace pgdba::backup
