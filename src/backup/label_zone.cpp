#include "backup/label_zone.h"

#include <fmt/format.h>

#include <algorithm>
#include <ctime>

#include "base/text.h"

namespace pgdba::backup {

std::string label_time_zone(const std::vector<std::string>& names, WallTime now) {
  constexpr std::chrono::hours kEasternmost{14};  // a label beyond it shows a wrong clock, which pgBackRest reports
  std::chrono::hours offset{0};
  for (const std::string& name : names) {
    for (const std::string& part : split(name, '_')) {  // "20261224-155903F_20261225-020001I"
      std::tm fields{};
      if (::strptime(part.c_str(), "%Y%m%d-%H%M%S", &fields) == nullptr) continue;
      const auto ahead =
          std::chrono::seconds(::timegm(&fields)) - std::chrono::floor<std::chrono::seconds>(now.time_since_epoch());
      offset = std::max(offset, std::chrono::ceil<std::chrono::hours>(ahead));
    }
  }
  return fmt::format("UTC{}", -std::min(offset, kEasternmost).count());  // POSIX counts westward
}

}  // namespace pgdba::backup
