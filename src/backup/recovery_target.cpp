#include "backup/recovery_target.h"

#include <fmt/format.h>

#include <ctime>

#include "backup/time_text.h"
#include "base/text.h"

namespace pgdba::backup {

Result<RecoveryTarget> parse_recovery_target(std::string_view text, WallTime now) {
  text = trim(text);
  if (text.empty()) return fail(Errc::invalid, "no time was given");
  RecoveryTarget out;
  if (iequals(text, "latest")) return out;
  if (constexpr std::string_view kPrefix = "name:"; text.starts_with(kPrefix) && text.size() > kPrefix.size())
    return RecoveryTarget{RecoveryTarget::Kind::name, {}, {}, std::string(text.substr(kPrefix.size()))};
  // "20261224-155903F", optionally followed by "_20261225-020004I"
  if (text.size() >= 16 && text[8] == '-' && text[15] == 'F' &&
      text.find_first_not_of("0123456789-_FDI") == std::string_view::npos)
    return RecoveryTarget{RecoveryTarget::Kind::backup, {}, {}, std::string(text)};
  if (text.find('/') != std::string_view::npos && text.find(' ') == std::string_view::npos) {
    if (auto lsn = parse_lsn(text)) {
      if (text.size() - text.find('/') <= 3 && text.find_first_not_of("0123456789/") == std::string_view::npos)
        return fail(Errc::invalid, fmt::format("{} could be a date or an LSN: write '2026-12-18 15:04' or {:X}/{:08X}",
                                               text, lsn->bytes >> 32, lsn->bytes & 0xFFFFFFFFU));
      out.kind = RecoveryTarget::Kind::lsn;
      out.lsn = *lsn;
      return out;
    }
  }
  if (auto time = parse_time_text(text, now)) {
    if (!*time) return std::unexpected(time->error());
    out.kind = RecoveryTarget::Kind::time;
    out.time = **time;
    return out;
  }
  out.kind = RecoveryTarget::Kind::name;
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

std::string describe(const RecoveryTarget& target) {
  switch (target.kind) {
    case RecoveryTarget::Kind::latest: return "the end of the archived WAL";
    case RecoveryTarget::Kind::backup: return "the end of backup " + target.name;
    case RecoveryTarget::Kind::lsn: return "LSN " + format_lsn(target.lsn);
    case RecoveryTarget::Kind::name: return fmt::format("the restore point '{}'", target.name);
    case RecoveryTarget::Kind::time: break;
  }
  const std::string here = format_here(target.time);
  return here.ends_with("+0000") ? here : fmt::format("{} ({})", here, format_utc(target.time));
}

}  // namespace pgdba::backup
